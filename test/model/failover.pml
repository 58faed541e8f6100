/* When may a reply count as confirmed? One master, two replicas, three Sentinels, one failover.
 * Two replicas always confirm it. The protections are for a reply that only one has:
 *
 *   ASK    the Sentinels are asked
 *   EACH   for each reply; without it, their answer holds until two replicas confirm again
 *   AFTER  after the reply; without it, just before the write
 *   ALL    all three; without it, the first two answers are enough
 *
 * The rule rests on three assumptions. Each of these switches breaks one:
 *
 *   -DMUTE   the Sentinel that leads the failover does not answer, and both others take it for down
 *   -DOLD    it compares offsets that it read before the failover began, as SENTINEL FAILOVER does
 *   -DBLIND  the better replica is away, or has just restarted
 *
 * The keeper makes a lagging replica catch up by closing its link, which only delays a copy here.
 * CLIENT PAUSE would be quicker, but a Redis forgets its offset if its link breaks in a pause:
 *
 *   -DPAUSES=1  the keeper pauses a replica only while the other has more, and checks that again
 *               in the pause. That loses a write: the link can break before the second check ends it
 *   -DPAUSES=2  the same, if Redis could check and pause in one step, which it cannot
 *   -DPAUSES=3  it pauses without a check
 *
 * The old master never stops, which covers a freeze and a cut. Only the leader shows the
 * failover: that is the worst case. Not modelled: time, disks, a second failover.
 */

#ifndef ASK
#define ASK 1
#endif
#ifndef EACH
#define EACH 1
#endif
#ifndef AFTER
#define AFTER 1
#endif
#ifndef ALL
#define ALL 1
#endif

#ifndef PAUSES
#define PAUSES 0
#endif

#define WRITES 3
#define NOBODY 9

byte written, confirmed;
byte copy[2];            /* the last write that each replica has */
byte leader = NOBODY;    /* a Sentinel; number 0 shares the master's machine */
byte promoted = NOBODY;  /* a replica */

bool paused, forgot;     /* of replica 0 */

active [2] proctype replica() {
end:
  do
  :: atomic { promoted != _pid && copy[_pid] < written && !(_pid == 0 && (paused || forgot)) -> copy[_pid]++ }
  :: atomic { _pid == 0 && paused && !forgot -> forgot = true }
  od
}

#if PAUSES
active proctype keeper() {
end:
  do
#if PAUSES == 1
  :: copy[0] < copy[1] -> paused = true; paused = false
#elif PAUSES == 2
  :: atomic { copy[0] < copy[1] -> paused = true }; paused = false
#else
  :: paused = true; paused = false
#endif
  od
}
#endif

active proctype failover() {
  byte seen[2], best;
#ifdef OLD
  seen[0] = copy[0]; seen[1] = copy[1];
#endif
  if :: leader = 0 :: leader = 1 :: leader = 2 fi;
#ifndef OLD
  seen[0] = (forgot -> 0 : copy[0]); seen[1] = copy[1];
#endif
#ifdef BLIND
  seen[0] = 0;
#endif
  if
  :: seen[0] >= seen[1] -> best = 0
  :: seen[1] >= seen[0] -> best = 1
  fi;
  promoted = best
}

#if !ALL || defined(MUTE)
#define MAY_MISS true
#else
#define MAY_MISS (s != leader)
#endif

inline ask() {
  calm = 0; veto = false;
  for (s : 0 .. 2) {
    if
    :: s == leader -> veto = true
    :: s != leader -> calm++
    :: MAY_MISS -> skip
    fi
  }
  allowed = calm >= 2 && !veto
}

active proctype client() {
  byte acks, calm, s;
  bool allowed, veto;
  do
  :: written < WRITES ->
#if !AFTER
    ask();
#endif
    written++;
    acks = (copy[0] == written) + (copy[1] == written);
    if :: acks > 0 -> acks-- :: skip fi; /* WAIT may return before an acknowledgement */
#if !ASK
    allowed = true;
#elif !EACH
    if
    :: acks == 2 -> allowed = false
    :: acks == 1 && !allowed -> ask()
    :: else
    fi;
#elif AFTER
    ask();
#endif
    if :: acks == 2 || acks == 1 && allowed -> confirmed = written :: else fi
  :: else -> break
  od
}

active proctype judge() {
  atomic { promoted != NOBODY -> assert(copy[promoted] >= confirmed) }
}
