export function typescriptOf(sources: object): string
