/** `dlock` names the place of each form of URL, without its credentials. */
import { assert, it } from "@effect/vitest"
import { describePlace } from "../../../cli/shared/place.js"

it.for(
  [
    ["redis://app:secret@db", "database 0 at db:6379"],
    ["rediss://[::1]:7000?db=3&password=secret", "database 3 at [::1]:7000"],
    ["unix://app:secret@/run/redis.sock?db=2", "database 2 at /run/redis.sock"],
    ["redis+cluster://app:secret@a,b:7001", "the cluster at a:6379, b:7001"],
    [
      "redis+sentinel://:secret@a,b:1/main/4?sentinelPassword=secret",
      `database 4 of the primary "main" (sentinels at a:26379, b:1)`
    ]
  ] as const
)("%s is %s", ([url, place]) => assert.strictEqual(describePlace(url, "shop"), `in ${place} under the prefix "shop"`))

it("A `keyPrefix` is named too, and control characters are escaped", () =>
  assert.strictEqual(
    describePlace("redis://db?keyPrefix=app:", "a\n"),
    `in database 0 at db:6379 under the prefix "a\\u{a}" and the keyPrefix "app:"`
  ))
