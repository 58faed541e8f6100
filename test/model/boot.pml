/* May machines boot in any order? One of three may be away or wiped. The others confirm a write,
 * and then lose their power. Each Redis and each Sentinel starts at any time, or never.
 *
 *   EMPTY     a server without data follows the other machine that both other Sentinels name
 *   FORMER    a former master asks two Sentinels, and follows a master with a higher epoch
 *   PRIORITY  a replica cannot be elected until it has copied a master
 *
 * With DISKS, the replicas may lag, each server may have rewritten its file, and one disk loses
 * writes or is damaged in the power cut.
 *
 *   COMPARE   a former master stands back if its file is damaged, or a replica's is shown to be newer
 *   BOTH      it serves only if neither replica's is newer; the code gives that up after 60 s
 *   SURE      nobody is elected only because the master lacks the ends of both other files
 *   NEWEST    a replica may then be elected only if its file is shown to have all of the other's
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
#ifndef DISKS
#define DISKS 0
#endif
#ifndef COMPARE
#define COMPARE 1
#endif
#ifndef BOTH
#define BOTH 1
#endif
#ifndef SURE
#define SURE 1
#endif
#ifndef NEWEST
#define NEWEST 1
#endif

bool written[3], empty_disk[3], up[3], electable[3]; /* of the servers */
byte follows[3];                                     /* a master follows itself */
bool awake[3];                                       /* of the Sentinels */
byte names[3], epoch[3];

#define B ((me + 1) % 3)
#define C ((me + 2) % 3)
#define NEWER(x, y) (epoch[x] >= epoch[y] -> names[x] : names[y])
#define IS_MASTER(m) (up[m] && follows[m] == m)

/* A file has the writes 1 to last. Those up to base are in its snapshot, and cannot be compared.
 * Some writes are stamps, which say how long the master's file was; stamp is the last one. */
#define WRITES 3
byte last[3], base[3], stamp[3];
bool damaged[3], answers[3], stands_back;

#define HAS_TAIL(x, y) (last[y] > base[y] && base[x] < last[y] && last[y] <= last[x])
#define IS_AHEAD(x, y) (HAS_TAIL(x, y) && last[x] > last[y] || stamp[y] > 0 && stamp[x] > stamp[y])
#define HAS_ALL(x, y) (HAS_TAIL(x, y) || IS_AHEAD(x, y))
#define SHOWS_BEHIND(r) (answers[r] && !damaged[r] && (IS_AHEAD(r, 0) || stamp[r] > last[0] + 1))
#define SETTLED(r) (answers[r] && (damaged[r] || HAS_ALL(0, r)))
#define LACKED(r) (answers[r] && last[r] > base[r] && !SETTLED(r))
#define STANDS_BACK (damaged[0] || SHOWS_BEHIND(1) || SHOWS_BEHIND(2) || !SURE && LACKED(1) && LACKED(2))

proctype keeper(byte me; byte other) {
  answers[me] = true;
end:
  atomic {
    stands_back && up[me] && !damaged[me] && (!NEWEST || answers[other] && !damaged[other] && HAS_ALL(me, other)) ->
    electable[me] = true
  }
}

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
end4: /* if machine 0 may neither serve nor stand back, all wait for the operator */
  if
  :: !DISKS || !COMPARE || follows[me] != me
  :: DISKS && follows[me] == me && !STANDS_BACK && (!BOTH || SETTLED(1) && SETTLED(2))
  :: atomic { DISKS && follows[me] == me && STANDS_BACK -> stands_back = true };
end5: atomic { names[me] != me && IS_MASTER(names[me]) -> follows[me] = names[me] }
  fi;
end6:
  !damaged[me] || follows[me] != me && IS_MASTER(follows[me]);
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

inline draw_files() {
  byte confirmed, bad, w;
  last[0] = WRITES;
  select (w : 1 .. WRITES); last[1] = w;
  select (w : 1 .. last[1]); last[2] = w;
  confirmed = last[1];
  select (bad : 0 .. 2);
  if
  :: select (w : 1 .. last[bad]); last[bad] = w
  :: damaged[bad] = true
  fi;
  for (m : 0 .. 2) {
    select (w : 0 .. last[m]); base[m] = w;
    written[m] = last[m] >= confirmed && !damaged[m]
  }
  for (w : 1 .. WRITES) {
    if
    :: for (m : 0 .. 2) { stamp[m] = (base[m] < w && w <= last[m] -> w : stamp[m]) }
    :: skip
    fi
  }
  run keeper(1, 2); run keeper(2, 1)
}

init {
  byte m;
  atomic { /* machine 0 is the first master */
    for (m : 0 .. 2) { written[m] = true }
#if DISKS
    draw_files();
#else
    if
    :: skip
    :: written[2] = false                          /* a replica was away */
    :: written[2] = false; empty_disk[2] = true    /* or is wiped */
    :: written[0] = false; empty_disk[0] = true    /* the master is wiped */
    :: written[0] = false;                         /* it was away, and machine 1 has replaced it */
       for (m : 1 .. 2) { follows[m] = 1; names[m] = 1; epoch[m] = 1 }
    fi;
#endif
    for (m : 0 .. 2) { run server(m); run sentinel(m) }
  }
}
