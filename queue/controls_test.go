package queue

import (
	"reflect"
	"time"
)

// private has the calls that Kelpie's own packages reach through package queuecontrol.
var private controls

// How many jobs package jobstore sends with one command. Tests use more jobs than that, to need several commands.
const retryBatch, purgeBatch = 100, 100

// setPollOfEnds sets how often a wait reads a job whose end Redis announces.
func setPollOfEnds(c *Client, d time.Duration) {
	ends := reflect.ValueOf(c.jobs).Elem().FieldByName("ends")
	*field[time.Duration](reflect.NewAt(ends.Type().Elem(), ends.UnsafePointer()).Interface(), "poll") = d
}
