/* May machines boot in any order? One of three may be away or wiped. The others confirm a write,
 * and then lose their power. Each Redis and each Sentinel starts at any time, or never.
 *
 *   EMPTY     a server without data follows the other machine that both other Sentinels name
 *   FORMER    a former master asks two Sentinels, and follows a master with a higher epoch
 *   PRIORITY  a replica cannot be elected until it has copied a master
 *
 * A server that runs as a master shows no priority, so the Sentinels may always elect it. They do
 * not know which of two restarted copies is newer. Not modelled: time, and a power cut in the
 * middle of a failover.
 */

#ifndef EMPTY
#define EMPTY 1
#endif
#ifndef FORMER
#define FORMER 1
#endif
#ifndef PRIORITY
#define PRIORITY 1
#endif

bool written[3], empty_disk[3], up[3], electable[3]; /* of the servers */
byte follows[3];                                     /* a master follows itself */
bool awake[3];                                       /* of the Sentinels */
byte names[3], epoch[3];

#define B ((me + 1) % 3)
#define C ((me + 2) % 3)
#define NEWER(x, y) (epoch[x] >= epoch[y] -> names[x] : names[y])
#define IS_MASTER(m) (up[m] && follows[m] == m)

proctype server(byte me) {
  if
  :: EMPTY && empty_disk[me] ->
end1: atomic { awake[B] && awake[C] && names[B] == names[C] && names[B] != me -> follows[me] = names[B] }
  :: !(EMPTY && empty_disk[me]) && FORMER && follows[me] == me ->
end2: if
    :: atomic { awake[me] && awake[B] -> follows[me] = NEWER(me, B) }
    :: atomic { awake[me] && awake[C] -> follows[me] = NEWER(me, C) }
    :: atomic { awake[B] && awake[C] -> follows[me] = NEWER(B, C) }
    fi
  :: else
  fi;
  atomic { up[me] = true; electable[me] = !PRIORITY };
end3:
  atomic { follows[me] != me && IS_MASTER(follows[me]) -> written[me] = written[follows[me]]; electable[me] = true }
}

inline elect(m) {
  atomic {
    !up[names[me]] && (awake[B] || awake[C]) && up[m] && (electable[m] || follows[m] == m) && epoch[me] < 3 ->
    follows[m] = m; names[me] = m; epoch[me]++
  }
}

proctype sentinel(byte me) {
  awake[me] = true;
end:
  do
  :: atomic { awake[B] && epoch[B] > epoch[me] -> names[me] = names[B]; epoch[me] = epoch[B] }
  :: atomic { awake[C] && epoch[C] > epoch[me] -> names[me] = names[C]; epoch[me] = epoch[C] }
  :: elect(0)
  :: elect(1)
  :: elect(2)
  :: atomic { names[me] == names[B] && IS_MASTER(names[me]) -> assert(written[names[me]]) }
  od
}

init {
  byte m;
  atomic { /* machine 0 is the first master */
    for (m : 0 .. 2) { written[m] = true }
    if
    :: skip
    :: written[2] = false                          /* a replica was away */
    :: written[2] = false; empty_disk[2] = true    /* or is wiped */
    :: written[0] = false; empty_disk[0] = true    /* the master is wiped */
    :: written[0] = false;                         /* it was away, and machine 1 has replaced it */
       for (m : 1 .. 2) { follows[m] = 1; names[m] = 1; epoch[m] = 1 }
    fi;
    for (m : 0 .. 2) { run server(m); run sentinel(m) }
  }
}
