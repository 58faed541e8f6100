// Package differential has only tests. They let Debian's cron and Kelpie run the same crontabs, with a shell
// that only records: once on this machine, and once in a fresh Debian 13. They need root, and the programs cron
// and debootstrap: ".ci/run cron-differential".
package differential
