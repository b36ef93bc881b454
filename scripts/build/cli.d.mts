export declare const cliFile: string
export declare const writeCli: (folder: string) => Promise<void>
