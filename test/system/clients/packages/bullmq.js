export { DelayedError, Queue, Worker } from "bullmq"
