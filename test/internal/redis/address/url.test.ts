/** URLs that are shared with programs in other languages. */
import { assert, describe, it } from "@effect/vitest"
import { Redis } from "ioredis"
import type { RedisLayer } from "../../../../src/index.js"
import { destinationOf } from "../../../../src/internal/redis/address/address.js"

const secret = "s3cret"

const placeOf = ({ db = 0, host, keyPrefix = "", password, port = 6379, tls }: RedisLayer.Options) => ({
  ...{ db: db || 0, host, keyPrefix, port },
  ...{ password: password || undefined, tls: Boolean(tls) }
})

const placeByIoredis = (url: string, own: RedisLayer.Options = {}) =>
  placeOf(new Redis(url, { ...own, lazyConnect: true }).options)

const namesIn = (warning = "") => [...warning.matchAll(/`([^`]+)`/g)].map(([, name]) => name).slice(1)

/** Queries that are ignored entirely, by the client that reads them. */
const foreign = [
  // redis-py, Celery and Heroku
  "ssl_cert_reqs=none",
  "ssl_cert_reqs=CERT_NONE&ssl_check_hostname=False",
  "ssl_cert_reqs=optional&ssl_ca_certs=%2Fetc%2Fca.pem",
  "socket_timeout=5&socket_connect_timeout=0.5&retry_on_timeout=True&health_check_interval=30",
  "decode_responses=True&max_connections=50&client_name=web&visibility_timeout=3600",
  // StackExchange.Redis
  "abortConnect=False&syncTimeout=5000&defaultDatabase=2&allowAdmin=true&sslHost=cache&sslProtocols=Tls12",
  "abortConnect=false,ssl=false",
  // Lettuce
  "timeout=10s&clientName=web&verifyPeer=NONE&libraryName=Lettuce",
  // go-redis
  "dial_timeout=3s&read_timeout=6s&pool_size=10&max_retries=-1&skip_verify=true&addr=other:6379",
  // Others
  "sslmode=disable&use_ssl=0&ssl-mode=preferred",
  "protocol=resp3&keepAlive=true&connectTimeout=3s&family=ipv4&maxRetriesPerRequest=-1&database=main",
  "constructor=1&__proto__=1&verbose"
].flatMap((query) => [query, query.toUpperCase()])

describe("A URL that ioredis accepts", () => {
  it.each(foreign)("leads to the same place with %s, and one warning names each option", (query) => {
    for (const start of [`redis://:${secret}@h:1/2`, "rediss://h"]) {
      const url = `${start}?${query}`
      const { options, warnings } = destinationOf(url, {})
      assert.deepStrictEqual(placeOf(options), placeByIoredis(url))
      assert.deepStrictEqual(options, destinationOf(start, {}).options)
      assert.deepStrictEqual(warnings.map(namesIn), [[...new URLSearchParams(query).keys()]])
    }
  })

  it.each([
    ["redis://h/0?database=3", "database"],
    ["redis://h?db=2&database=3", "database"],
    ["redis://h/2?db=5", "db"],
    ["redis://h?DB=3", "DB"],
    ["redis://h:1?port=none", "port"],
    ["rediss://h?ssl=false", "ssl"],
    ["redis://h?servername=h", "servername"],
    ["rediss://h?servername=10.0.0.1", "servername"],
    ["redis://h?tls=true&ssl=false", "ssl"],
    ["redis://h?tls=false&ssl=true", "tls"],
    ["redis://h?tls=required", "tls"]
  ])("leads to the same place as %s, with a warning about %s", (url, name) => {
    const { options, warnings } = destinationOf(url, {})
    assert.deepStrictEqual(placeOf(options), placeByIoredis(url))
    assert.deepStrictEqual(warnings.map(namesIn), [[name]])
  })

  it.each([
    `client_name=${secret}&keepAlive=${secret}&tls=${secret}`,
    `client_name=${secret}@web`,
    `password=a&${secret}=b`,
    `password=a@b&${secret}=`,
    `password:${secret}`,
    `PASSWORD=a&${secret}=b`
  ])("gets a warning that quotes no value and no piece of a password: %s", (query) => {
    const { options, warnings } = destinationOf(`redis://h?${query}`, {})
    assert.deepStrictEqual(placeOf(options), placeByIoredis(`redis://h?${query}`))
    assert.lengthOf(warnings, 1)
    assert.notInclude(warnings[0], secret)
  })

  it.each<[string, object, number]>([
    ["redis+cluster://h/0/more", { db: 0 }, 1],
    ["redis+cluster://h/0", { db: 0 }, 0],
    ["redis+cluster://h/main?db=0&timeout=1", { db: 0 }, 1],
    ["redis+cluster://:a#b@h", { password: "a#b" }, 0],
    ["redis+sentinel://h/main/2/", { name: "main", db: 2 }, 0],
    ["redis+sentinel://h/main/2/more?db=one", { name: "main", db: 2 }, 1],
    ["redis+sentinel://:a#b@h/main?sentinelPassword=c#d", { password: "a#b", sentinelPassword: "c#d" }, 0]
  ])("in `dlock` as %s gives %j, with %i warnings", (url, wanted, count) => {
    const { options, warnings } = destinationOf(url, {})
    assert.deepInclude(options, wanted)
    assert.lengthOf(warnings, count)
  })
})

it.each([
  ...["ssl=required", "SSL=true", "Tls=True", "sslmode=require", "sslMode=verify-full", "ssl_mode=REQUIRED"],
  ...["ssl_cert_reqs=required", "ssl_cert_reqs=CERT_REQUIRED", "useSsl=true", "use_tls=1", "tls_enabled=yes"],
  ...["secure=true", "startTls=true", "scheme=tls", "ssl=true,abortConnect=false", "timeout=1;ssl=true", "SSL"]
])("The query %s asks for TLS, and is refused unless something else turns TLS on", (query) => {
  assert.throws(() => destinationOf(`redis://h?${query}`, {}), TypeError, /asks for TLS.*rediss/)
  for (
    const { options, warnings } of [
      destinationOf(`rediss://h?${query}`, {}),
      destinationOf(`redis://h?${query}`, { tls: {} })
    ]
  ) {
    assert.deepStrictEqual(options.tls, { servername: "h" })
    assert.lengthOf(warnings, 1)
  }
})

it.each<[string, RedisLayer.Options]>([
  ["redis+cluster://h", { db: 3 }],
  ["valkeys+cluster://h/0", { db: 3 }],
  ["redis+cluster://h/3", {}],
  ["redis+cluster://h/3", { db: 0 }],
  ["redis+cluster://h?db=3", {}],
  ["redis+cluster://h?database=3", {}]
])("The cluster %s with %j is refused, because it has only database 0", (url, own) => {
  assert.throws(() => destinationOf(url, own), TypeError, /`db` must be 0 or left out for a cluster.*Use `prefix`/)
})

it.each<[string, RedisLayer.Options]>([
  ["redis+cluster://h", { db: 0 }],
  ["redis+cluster://h/0?db=0", { db: 0 }],
  ["redis+cluster://h?database=0", {}]
])("The cluster %s with %j uses database 0, without a warning", (url, own) => {
  const { options, warnings } = destinationOf(url, own)
  assert.deepStrictEqual([options.db, warnings], [0, []])
})
