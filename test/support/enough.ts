/**
 * Returns a check that `millis` have passed and `isEnough` holds. A test can then skip its remaining walks, so a slow
 * machine runs fewer.
 */
export const enoughAfter = (millis: number, isEnough: () => boolean): () => boolean => {
  const endsAt = performance.now() + millis
  return () => performance.now() > endsAt && isEnough()
}
