-- The steps of an exchange, in their order.
local q = open()
local verdicts = settle(q)
promote(q)
local got = claim(q, k)
return reply(q, verdicts, got)
