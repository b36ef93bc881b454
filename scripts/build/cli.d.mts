export declare const cliFile: string
export declare const writeCli: (folder: string) => Promise<void>

/** The description of a command in `@ioredis/commands`. */
export interface Command {
  readonly flags: ReadonlyArray<string>
  readonly keyStart: number
  readonly keyStop: number
  readonly step: number
  readonly subcommands?: Readonly<Record<string, Command>>
}
export declare const commandsModule: (commands: Readonly<Record<string, Command>>) => string
