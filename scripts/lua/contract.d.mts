export function readSources(folder: string): object
