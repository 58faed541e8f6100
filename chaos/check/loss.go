package check

// If Redis loses acknowledged writes, for example in a failover, Kelpie cannot bring the jobs back, but it must
// tell the operator. It must also not raise that alarm when nothing was lost. The rule "announced" checks both at the
// end of a chaos run.

// checkAnnounced compares the problems in which the nodes report lost data with the faults that can have caused a
// loss. Without such a fault there must be no problem. If the scenario sets Loss.Announced, there must be exactly
// one problem for each such fault.
func (j *judge) checkAnnounced() {
	if j.h.Final == nil {
		return
	}
	problems, losses := j.h.Final.Losses, 0
	for _, b := range j.faults.all {
		if j.faults.loses(b) {
			losses++
		}
	}
	j.checked(announced, max(losses, 1))
	switch {
	case losses == 0 && len(problems) > 0:
		j.violated(announced, "Redis lost nothing, but there is the problem %q", problems[0])
	case j.h.Run.Loss.Announced && len(problems) != losses:
		j.violated(announced, "Redis lost data %d times, but there are %d problems about it", losses, len(problems))
	}
}
