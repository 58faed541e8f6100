package api_test

import "testing"

const syncShop = "PUT /v1/apps/shop/schedules"

func TestASyncSetsAndRemovesSchedules(t *testing.T) {
	c := newSite(t).start("n1")
	const a, b = `{"name":"a","cron":"@yearly","kind":"k","priority":7,"payload":[1, 2]}`, `{"name":"b","cron":"0 9 1-7 * TUE","kind":"k"}`
	c.do(syncShop, `{"revision":"1","dry_run":true,"schedules":[`+b+`]}`).want(200, `"added":["b"]`, `"warnings":["schedule b: `)
	c.do("GET /v1/audit", "").want(200).without("schedule")
	c.do(syncShop, `{"revision":"1","schedules":[`+a+`]}`).want(200, `"added":["a"]`, `"outdated":false`)
	c.do("GET /v1/schedules/a", "").want(200, `"app":"shop"`, `"revision":"1"`, `"synced":true`, `"priority":7`).without("problem")
	c.do(syncShop, `{"revision":"1","schedules":[]}`).want(409, "use a higher revision")
	c.do(syncShop, `{"revision":"2","schedules":[]}`).want(200, `"removed":["a"]`)
	c.do(syncShop, `{"revision":"1","schedules":[`+a+`]}`).want(200, `"outdated":true`, `"revision":"2"`, "higher than 1")
	c.do("GET /v1/schedules/a", "").want(404)
	c.do("GET /v1/audit", "").want(200, "set schedule", "remove schedule", "sync of app shop, revision 2")
}

func TestAWrongSyncChangesNothingAndNamesTheSchedule(t *testing.T) {
	c := newSite(t).start("n1")
	const good = `{"name":"good","cron":"@yearly","kind":"k"}`
	c.do(syncShop, `{"revision":"1","schedules":[`+good+`]}`).want(200)
	for schedule, want := range map[string]string{
		`{"name":"x","cron":"often","kind":"k"}`:                   "body.schedules[1].cron",
		`{"name":"x","cron":"@daily","kind":"k","zone":"Mars"}`:    "schedule x: ",
		`{"name":"x","cron":"@daily","kind":"k","unique":"u"}`:     "schedule x: schedules[1].unique: unknown field",
		`{"name":"x","cron":"@daily","kind":"k","order":"strict"}`: "needs a group",
		`{"name":"x y","cron":"@daily","kind":"k"}`:                "x y",
		`{"name":"x","cron":"0 12 * * ? *","kind":"k"}`:            "if it comes from AWS",
		`null`: "expected object",
		good:   "schedule good: is named twice",
	} {
		c.do(syncShop, `{"revision":"2","schedules":[`+good+`,`+schedule+`]}`).want(422, want)
	}
	c.do(syncShop, `{"revision":"2"}`).want(422, "schedules")
	c.do(syncShop, `{"revision":"2","schedules":null}`).want(422, "schedules")
	c.do(syncShop, `{"revision":"1a2b3c4","schedules":[]}`).want(422, "body.revision", "commit hash")
	c.do("GET /v1/schedules/good", "").want(200, `"revision":"1"`)
}

func TestASyncKeepsToTheQueuesOfItsToken(t *testing.T) {
	c := newSite(t).start("n1")
	const inMail, inHidden = `[{"name":"s","cron":"@yearly","kind":"k","queue":"mail"}]}`, `[{"name":"s","cron":"@yearly","kind":"k","queue":"hidden"}]}`
	mail := c.as("mail")
	mail.do(syncShop, `{"revision":"1","schedules":`+inHidden).want(403)
	mail.do(syncShop, `{"revision":"1","schedules":`+inMail).want(200)
	c.do(syncShop, `{"revision":"2","schedules":`+inHidden).want(200, `"changed":["s"]`)
	mail.do(syncShop, `{"revision":"3","schedules":[]}`).want(403).without("hidden")
	mail.do("PUT /v1/apps/blog/schedules", `{"revision":"1","schedules":`+inMail).want(403).without("shop")
}
