interface Edition {
  readonly version: string
}
export declare const addressesOf: (repository: string) => object
export declare const changesOf: (edition: Edition, changelog: string) => string
export declare const obstaclesOf: (candidate: {
  readonly changelog: string
  readonly readme: string
  readonly repository: string
  readonly tag: string
  readonly versions: ReadonlyArray<string>
}) => ReadonlyArray<string>
export declare const publishOptionsOf: (manifest: {
  readonly publishConfig?: { readonly tag: string }
}) => ReadonlyArray<string>
