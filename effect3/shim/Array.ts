export * from "effect3/Array"
export { isNonEmptyArray as isArrayNonEmpty, isNonEmptyReadonlyArray as isReadonlyArrayNonEmpty } from "effect3/Array"
