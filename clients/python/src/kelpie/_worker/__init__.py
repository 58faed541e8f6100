"""The worker: one parent process that talks to the nodes, and child processes that run handlers.

A job passes through these modules. All but the last run in the parent:

    nodes <-> api <-> loops <-> ledger <-> process <-pipe-> runner

The parent runs no handler, and watches all deadlines. So a handler that holds the GIL cannot stop
the heartbeats, or keep its own timeout from being noticed.

The parent gets jobs by *polling* a node. Each job comes with a *lease*, which is the right to run
it, and which heartbeats keep alive. In the end the parent *settles* the lease, which means that it
reports the outcome. The ledger tracks every lease through these states:

    waiting --> sent to a child --> started --the handler returns--> ended --settled--> gone

Leases in all states get heartbeats. A lease is *lost* if the node has taken the job away. It then
gets neither heartbeats nor a settlement, but its job occupies a slot until the handler returns. (A
slot is room for one running handler.)

A job that has not started can be given back without spending an attempt. Each lease has a time by
which it must start, and after that time the parent gives the job back. protocol.py explains how the
parent knows that without asking the child. So it is safe to let jobs wait in a child, and a worker
with short jobs prefetches more jobs than it has slots.

A handler that must end, as after a timeout or a cancel, is ended in three steps:

- At once, the handler is told to stop, and the programs that it has started are ended. If it runs
  in the main thread, it is interrupted.
- After `stuck_after`, its child gets no more jobs and is replaced. Stopped is raised in the
  handler's thread.
- As soon as its other jobs have ended, that child is killed with all its programs.

A child that keeps failing jobs that the other children complete is replaced too: see failing.py.

Jobs move in batches: one poll, one message to each child, one message back, one settlement.
"""
