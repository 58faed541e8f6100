// Package differential has only tests, which check that Kelpie starts the entries of a crontab as Debian's cron
// does. Both run the same crontabs, with a shell that only records how it was called. That is done once on this
// machine, and once in a fresh Debian 13. The tests need root, and the programs cron and debootstrap. Run them with
// ".ci/run cron-differential".
package differential
