"""The worker: one parent process that talks to the nodes, and children that run handlers.

    nodes <-> api <-> loops <-> ledger <-> process <-pipe-> child

The parent runs no handler. So a held GIL stops no heartbeat, and a stuck handler can be ended.

The ledger owns every lease, from the answer of a poll until a node has accepted its outcome:

    waiting --a slot is free--> running --the handler returns--> ended --settled--> gone

All three states get heartbeats. A lease that is lost gets neither heartbeats nor a settlement,
but holds its slot until its handler returns. The leases of a child that dies are dropped, so
that the node sees a crash and can find the job that causes it.

Jobs move in batches: one poll, one message to each child, one message back, one settlement.
"""
