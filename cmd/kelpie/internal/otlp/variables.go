package otlp

import (
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
)

type warnFunc func(format string, args ...any)

// exporterVariable returns the name of the variable that decides a setting of the exporter.
func exporterVariable(setting string) string {
	if name := "OTEL_EXPORTER_OTLP_TRACES_" + setting; env(name) != "" {
		return name
	}
	return "OTEL_EXPORTER_OTLP_" + setting
}

// wanted reports whether the variables ask for traces. An invalid endpoint turns traces off,
// since the SDK would send them to its default address.
func wanted(warnf warnFunc) bool {
	if strings.EqualFold(env("OTEL_SDK_DISABLED"), "true") {
		return false
	}
	exporters := words("OTEL_TRACES_EXPORTER")
	for _, e := range exporters {
		if e != "otlp" && e != "none" {
			warnf("OTEL_TRACES_EXPORTER %.80q is not supported: must be otlp or none", e)
		}
	}
	if len(exporters) > 0 && !slices.Contains(exporters, "otlp") {
		return false
	}
	name := exporterVariable("ENDPOINT")
	if env(name) == "" {
		return len(exporters) > 0
	}
	if u, err := url.Parse(env(name)); err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" {
		warnf("%s must be a URL such as http://collector:4318, without quotes; traces are off", name)
		return false
	}
	return true
}

// words returns the items of a list in a variable.
func words(name string) []string {
	return strings.Fields(strings.ReplaceAll(strings.ToLower(env(name)), ",", " "))
}

// dropHarmful removes the few values that the SDK accepts, but that would stop the process. The SDK
// allocates its queue and its batch at once, so a huge size is a panic. A delay of 0 is a busy loop.
func dropHarmful(warnf warnFunc) {
	const most = 10_000_000
	for _, name := range []string{"OTEL_BSP_SCHEDULE_DELAY", "OTEL_BSP_MAX_QUEUE_SIZE", "OTEL_BSP_MAX_EXPORT_BATCH_SIZE"} {
		n, _ := strconv.Atoi(env(name))
		if isInRange := 1 <= n && n <= most; !isInRange && env(name) != "" {
			warnf("%s %.80q is ignored: must be a number from 1 to %d", name, env(name), most)
			_ = os.Unsetenv(name) // the name is valid
		}
	}
}
