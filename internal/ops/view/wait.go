package view

// Wait answers a user's question of why an unfinished job has not run or ended yet. It is part of the JSON of a job
// and of a flow's step. Package stuck works out its content.
type Wait struct {
	Job    string `json:"job" doc:"The id of the job."`
	For    string `json:"for" doc:"What it waits for, for people."`
	Since  Time   `json:"since" doc:"When it last advanced."`
	Stuck  bool   `json:"stuck" doc:"It has not advanced for long, and no due time, short pause, limit or rate explains that."`
	Advice string `json:"advice,omitempty" doc:"What an operator can do."`
}
