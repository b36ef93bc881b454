-- What Redis gives a script.
std = {
  read_globals = {
    "ARGV", "cjson", "KEYS", "redis",
    "error", "ipairs", "math", "next", "pairs", "pcall", "select", "string", "table", "tonumber", "tostring", "type", "unpack"
  }
}
-- A script can call those of other files, and the generated readers of its terms.
files["src/internal/redis/lua/locks/run.lua"].read_globals = { "acquire", "leave", "readAcquireTerms", "readLeaveTerms" }
files["src/internal/redis/lua/flights/runFlights.lua"].read_globals = { "finish", "join", "readFinishTerms", "readJoinTerms" }
files["src/internal/redis/lua/flights/runReads.lua"].read_globals = { "readCached", "readLookupTerms" }
-- What a file defines at its top is for all: scripts/lua.mjs makes it local, in the scripts that use it.
allow_defined_top = true
max_line_length = 120
color = false
