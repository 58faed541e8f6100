package check

// checkAnnounced compares the problems about lost data with the faults that can have lost some.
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
	j.checked(Announced, max(losses, 1))
	switch {
	case losses == 0 && len(problems) > 0:
		j.violated(Announced, "Redis lost nothing, but there is the problem %q", problems[0])
	case j.h.Run.Loss.Announced && len(problems) != losses:
		j.violated(Announced, "Redis lost data %d times, but there are %d problems about it", losses, len(problems))
	}
}
