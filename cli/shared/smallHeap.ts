import { setFlagsFromString } from "node:v8"

/**
 * Makes V8 collect garbage sooner instead of growing the heap. Listing 100,000 keys then takes 40 MB instead of
 * 180 MB on Node 24.
 */
export const keepHeapSmall = (): void => {
  setFlagsFromString("--heap-growing-percent=20")
  setFlagsFromString("--semi-space-growth-factor=1")
}
