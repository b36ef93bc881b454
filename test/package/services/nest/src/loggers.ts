/** Makes the library warn once through each of the usual loggers. */
import { Logger } from "@nestjs/common"
import { Dlock, DlockPromise } from "effect-dlock"
import { pino } from "pino"
import { createLogger, transports } from "winston"

const loggers = {
  console: new console.Console(process.stdout),
  nest: new Logger("Locks"),
  pino: pino(),
  winston: createLogger({ transports: [new transports.Console()] })
}

for (const [name, logger] of Object.entries(loggers)) {
  const locks = DlockPromise.make(Dlock.layerMemory, { logger })
  void locks.withLock("k", () => {}, { [name]: true }).then(locks.close)
}
