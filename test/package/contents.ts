/** What a package declares, and what a registry receives when it is published. */
import * as fs from "node:fs"
import * as http from "node:http"
import type { AddressInfo } from "node:net"
import * as path from "node:path"
import ts from "typescript"
import { declarationsIn, run } from "./consumers.js"

/**
 * The public declarations and the types that they use, without comments, public modules first. For Redis this covers
 * only the clients that users pass, because connections are internal to the layers.
 */
export const apiOf = (folder: string): string => {
  const printer = ts.createPrinter({ removeComments: true })
  // Where CommonJS has declarations of its own, those of ES modules only refer to them.
  const isFull = (file: string) => !fs.existsSync(file.replace(/\.d\.ts$/, ".d.cts"))
  const files = declarationsIn(folder).filter((file) => file.endsWith(".cts") || isFull(file))
    .map((file) => path.relative(folder, file).replaceAll("\\", "/"))
    .filter((file) => /^(\w+|internal\/(api\/.*|\w+)|.*\/(otherC|c)lients)\.d\.c?ts$/.test(file))
  const isInternal = (file: string) => Number(file.startsWith("internal/"))
  const sections = files.sort((a, b) => isInternal(a) - isInternal(b) || (a < b ? -1 : 1)).map((file) => {
    const text = fs.readFileSync(path.join(folder, file), "utf8").replace(
      /(from "\.[^"\n]*\.|import\("\.[^"\n]*\.)cjs"/g,
      "$1js\""
    )
    const declarations = printer.printFile(ts.createSourceFile(file, text, ts.ScriptTarget.Latest)).trim()
    return `## ${file.replace(/cts$/, "ts")}\n\n\`\`\`ts\n${declarations}\n\`\`\`\n`
  })
  return ["# Public API\n", ...sections].join("\n")
}

/** Publishes the folder to an empty test registry, and returns the dist-tags that the registry received. */
export const publish = async (folder: string): Promise<Readonly<Record<string, string>>> => {
  let tags: Readonly<Record<string, string>> = {}
  const registry = http.createServer((request, response) => {
    const chunks: Array<Buffer> = []
    request.on("data", (chunk: Buffer) => chunks.push(chunk))
    request.on("end", () => {
      const isSent = request.method === "PUT"
      if (isSent) tags = JSON.parse(Buffer.concat(chunks).toString())["dist-tags"]
      response.writeHead(isSent ? 201 : 404, { "content-type": "application/json" }).end("{}")
    })
  })
  await new Promise<void>((resolve) => registry.listen(0, "127.0.0.1", resolve))
  const host = `//127.0.0.1:${(registry.address() as AddressInfo).port}/`
  try {
    await run(folder, "npm", "publish", `--registry=http:${host}`, `--${host}:_authToken=none`)
  } finally {
    registry.closeAllConnections()
    registry.close()
  }
  return tags
}
