package otlp

import (
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
)

// The OpenTelemetry SDK reads the OTEL_* variables itself, but it is too trusting. It would send traces to its
// default address if the endpoint is mistyped, and some numbers make it crash or spin. So these variables are
// checked here before the SDK starts. Traces are on only if a variable names an endpoint, or names the exporter
// "otlp".

type warnFunc func(format string, args ...any)

// exporterVariable returns the name of the variable that decides a setting of the exporter. The variable for traces
// wins over the general variable, if it is set.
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

// dropHarmful unsets the few variables whose values the SDK accepts, but which would harm the process. The SDK
// allocates its whole queue and batch at the start, so a huge size causes a panic. A delay of 0 causes a busy loop.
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
