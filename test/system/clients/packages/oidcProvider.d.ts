/** What the tests use of oidc-provider, so that they compile without it. */
import type { RequestListener } from "node:http"

interface Model {
  new(fields: object): { save(): Promise<string> }
  find(token: string): Promise<object | undefined>
}

export declare class Provider {
  constructor(issuer: string, configuration: object)
  readonly AccessToken: Model
  readonly ClientCredentials: Model
  readonly Grant: Model
  readonly RefreshToken: Model
  use(middleware: (context: { readonly status: number }, next: () => Promise<void>) => Promise<void>): void
  callback(): RequestListener
}
