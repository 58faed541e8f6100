/* Kelpie: durable leases of pull workers, which outlive the session that claimed their job.
 *
 * One process, guarded atomic steps, as in claims.pml, which also has turns and epochs. S sessions with a node each, one job,
 * one worker that may also hold a replaced lease. A session is killed, stops, or is declared dead although it lives.
 * Time is one bit: "overdue" says that the last heartbeat in Redis is older than the lease. That happens only if the worker is
 * silent, has no lease of the current attempt, or could not reach Redis.
 *
 * Checked: a worker that was never silent keeps its job; only the current attempt settles; the job ends.
 *
 * Protections, each switched off by -D<NAME>=0 to see what it is good for:
 *   FIRST   Redis has the terms of a lease before the worker gets the job: from the claim, or from a later call
 *   REFUSE  Redis refuses the terms when the session is marked gone: the sweeper may have read them already
 *   LEAVE   a node that stops or loses its session does not hand the job back
 *   SPARE   the sweeper does not reclaim a job that has terms
 *   WATCH   the node of the sweeper watches such a job, and takes it back from a silent worker
 *   BEATS   it does so only if the last heartbeat is overdue
 *   ANEW    after an outage of Redis the lease begins anew. The code bounds how often (store.SilentLeases); the model does not
 *   AGAIN   each new sweeper looks for the jobs of dead sessions, also if an earlier one has handled them
 *   TOKEN   a result counts only with the token of the current attempt
 */
#ifndef FIRST
#define FIRST 1
#endif
#ifndef REFUSE
#define REFUSE 1
#endif
#ifndef LEAVE
#define LEAVE 1
#endif
#ifndef SPARE
#define SPARE 1
#endif
#ifndef WATCH
#define WATCH 1
#endif
#ifndef BEATS
#define BEATS 1
#endif
#ifndef ANEW
#define ANEW 1
#endif
#ifndef AGAIN
#define AGAIN 1
#endif
#ifndef TOKEN
#define TOKEN 1
#endif
#ifndef SILENT
#define SILENT 1   /* how often the worker goes silent, or an answer to it is lost */
#endif
#ifndef OUTAGE
#define OUTAGE 1   /* of Redis, each longer than the lease */
#endif
#define S 3        /* all but one may end */
#define NONE 255

/* ---- Redis ---- */
bit  dead[S]; bit gone[S];
bit  waiting = 1; bit done;
byte fence;              /* of the newest claim */
byte holder = NONE;      /* session of the active job */
bit  terms; bit overdue; /* of the active job */

/* ---- nodes ---- */
bit  off[S];             /* the process has ended, or knows that its session is lost */
byte claimed[S];         /* fence of a job that its worker has yet to get */
bit  stored[S];          /* Redis has taken its terms */
byte watched[S];         /* fence of the lease that it watches */
bit  grace;              /* Redis was away, and no whole lease has passed since */

/* ---- the sweeper ---- */
byte sweeper = NONE;
byte target = NONE;      /* the dead session that it has marked gone */
byte listed;             /* fence of the job that it will reclaim */
bit  handled[S];

/* ---- the worker ---- */
byte lease; byte replaced;
bit  silent;
bit  excused;            /* ghost: it was silent during this lease */

byte ends = S - 1, nsilent = SILENT, noutage = OUTAGE;

#define ACTIVE(f) (holder != NONE && fence == (f))
#define BEATING   (ACTIVE(lease) && !silent)
#define LEASING   (holder != NONE && claimed[holder] == fence)

inline deactivate() { holder = NONE; terms = 0; overdue = 0; grace = 0 }

inline takeback(f) {
  if
  :: ACTIVE(f) -> assert(lease != f || excused); deactivate(); waiting = 1
  :: else
  fi
}

inline settle(f) {
  if
  :: holder != NONE && (fence == f || !TOKEN) -> assert(fence == f && !done); deactivate(); done = 1
  :: else
  fi;
  f = 0
}

inline quit(s) {
  off[s] = 1; claimed[s] = 0; stored[s] = 0; watched[s] = 0;
  if :: sweeper == s -> sweeper = NONE; target = NONE; listed = 0 :: else fi
}

inline leave(s) {                    /* a job that no worker has got goes back in any case */
  if :: claimed[s] -> takeback(claimed[s]) :: !claimed[s] && !LEAVE && holder == s -> takeback(watched[s]) :: else fi;
  dead[s] = 1; quit(s)
}

#define NODE(s) \
  :: d_step { !off[s] && !gone[s] && waiting && !claimed[s] && !silent -> printf("* %d claims\n", s); \
       waiting = 0; fence++; holder = s; claimed[s] = fence; watched[s] = fence } \
  :: d_step { !off[s] && !gone[s] && waiting && !claimed[s] && !silent -> printf("* %d claims with the terms\n", s); \
       waiting = 0; fence++; holder = s; claimed[s] = fence; watched[s] = fence; terms = 1; stored[s] = 1 } \
  :: d_step { claimed[s] && !stored[s] && ACTIVE(claimed[s]) && !(REFUSE && gone[s]) -> printf("* %d stores the terms\n", s); terms = 1; stored[s] = 1 } \
  :: d_step { claimed[s] && !stored[s] && (!ACTIVE(claimed[s]) || REFUSE && gone[s]) -> printf("* the terms of %d are refused\n", s); \
       takeback(claimed[s]); claimed[s] = 0 } \
  :: d_step { claimed[s] && (stored[s] || !FIRST) -> printf("* %d answers the worker\n", s); \
       if :: claimed[s] < lease -> replaced = claimed[s] \
          :: else -> replaced = (lease -> lease : replaced); lease = claimed[s]; excused = silent fi; \
       claimed[s] = 0; stored[s] = 0 } \
  :: d_step { nsilent && stored[s] -> printf("* the answer of %d is lost\n", s); nsilent--; claimed[s] = 0; stored[s] = 0 } \
  :: d_step { watched[s] && ACTIVE(watched[s]) && (overdue && !(ANEW && grace) || !BEATS && holder != s) -> \
       printf("* %d ends the lease\n", s); takeback(watched[s]); watched[s] = 0 } \
  :: d_step { ends && !off[s] && !dead[s] -> printf("* %d is killed\n", s); ends--; quit(s) } \
  :: d_step { ends && !off[s] && !dead[s] -> printf("* %d stops\n", s); ends--; leave(s) } \
  :: d_step { ends && !off[s] && !dead[s] -> printf("* %d is declared dead, but lives\n", s); ends--; dead[s] = 1 } \
  :: d_step { dead[s] && !off[s] -> printf("* %d learns that its session is lost\n", s); leave(s) } \
  :: d_step { off[s] && !dead[s] -> printf("* %d is declared dead\n", s); dead[s] = 1 } \
  :: d_step { sweeper == NONE && !off[s] -> printf("* %d is elected\n", s); sweeper = s; \
       if :: AGAIN -> handled[0] = 0; handled[1] = 0; handled[2] = 0 :: else fi } \
  :: d_step { sweeper != NONE && sweeper != s && target == NONE && dead[s] && !handled[s] -> \
       printf("* %d is marked gone\n", s); gone[s] = 1; handled[s] = 1; target = s }

active proctype kelpie() {
  do
  NODE(0)
  NODE(1)
  NODE(2)
  /* the sweeper reads the terms in one step, and reclaims in another */
  :: d_step { target != NONE && !listed && holder != target -> target = NONE }
  :: d_step { target != NONE && !listed && holder == target && terms && SPARE -> printf("* the sweeper takes the lease over\n");
       if :: WATCH -> watched[sweeper] = fence :: else fi; target = NONE }
  :: d_step { target != NONE && !listed && holder == target && (!terms || !SPARE) -> printf("* the sweeper lists the job\n"); listed = fence }
  :: d_step { listed -> printf("* the sweeper reclaims\n"); takeback(listed); listed = 0; target = NONE }
  /* the worker, through any node */
  :: d_step { BEATING && overdue -> printf("* heartbeat\n"); overdue = 0; grace = 0 }
  :: d_step { lease && !silent -> printf("* result\n"); settle(lease); excused = 0 }
  :: d_step { replaced && !silent -> printf("* result of a replaced lease\n"); settle(replaced) }
  :: d_step { nsilent && lease && !silent -> printf("* the worker is silent\n"); nsilent--; silent = 1; excused = 1 }
  :: d_step { silent -> printf("* the worker goes on\n"); silent = 0 }
  :: d_step { silent -> printf("* a new worker replaces it\n"); silent = 0; lease = 0; replaced = 0; excused = 0 }
  /* time */
  :: d_step { holder != NONE && !BEATING && !LEASING && (!overdue || grace) -> printf("* a lease passes\n"); overdue = 1; grace = 0 }
  :: d_step { noutage && holder != NONE -> printf("* Redis is away for a lease\n"); noutage--; overdue = 1; grace = 1 }
  /* faults may stop at any time */
  :: d_step { ends || nsilent || noutage -> ends = 0; nsilent = 0; noutage = 0 }
  :: else -> assert(done); break   /* nothing can move: the job must have ended */
  od
}
