"""The worker: one parent process that talks to the nodes, and children that run handlers.

    nodes <-> api <-> loops <-> ledger <-> process <-pipe-> runner

The parent runs no handler, and keeps all clocks. So a held GIL stops no heartbeat and no guard.

The ledger owns every lease, from the answer of a poll until a node has accepted its outcome:

    waiting --> sent to a child --> started --the handler returns--> ended --settled--> gone

All states get heartbeats. A lease that is lost gets neither heartbeats nor a settlement, but
holds its slot until its handler returns.

A job that has not started spends nothing. Each lease has a time by which it must start, and after
that the parent gives it back. protocol.py says how it knows without asking the child. So jobs can
wait in a child, and a worker with short jobs asks ahead for more than it has slots.

A handler is ended in steps:

    stop         it is told, its programs end, and in the main thread it is interrupted
    stuck_after  its child gets no more jobs and is replaced. Stopped is raised in its thread
    then         the child is killed with all its programs, as soon as its other jobs have ended

A child that keeps failing what its siblings complete is replaced too: see failing.py.

Jobs move in batches: one poll, one message to each child, one message back, one settlement.
"""
