export declare const linked: (
  file: string,
  text: string,
  present: ReadonlyArray<string>,
  repository: string | undefined
) => string
export declare const examples: Array<string>
