export { LockFactory } from "@verrou/core"
export { RedisStore } from "@verrou/core/drivers/redis"
export { MultiSemaphore, Mutex, Semaphore, TimeoutError } from "redis-semaphore"
export { default as Redlock, ExecutionError } from "redlock"
