// Package differential has only a test. It lets Debian's cron and Kelpie run the same crontabs, with a shell
// that only records. It needs root and the program cron: ".ci/run cron-differential".
package differential
