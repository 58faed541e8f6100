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

// dropInvalid removes values that the SDK would ignore silently, or panic on.
func dropInvalid(warnf warnFunc) {
	check := func(name, rule string, valid func(string) bool) {
		if value := strings.ToLower(env(name)); value != "" && valid(value) {
			_ = os.Setenv(name, value) // the name is valid
			return
		} else if value != "" {
			warnf("%s %.80q is ignored: must be %s", name, env(name), rule)
		}
		_ = os.Unsetenv(name)
	}
	oneOf := func(name string, values ...string) {
		check(name, strings.Join(values, " or "), func(s string) bool { return slices.Contains(values, s) })
	}
	number := func(name string, least int) {
		check(name, "a number from "+strconv.Itoa(least)+" to 10000000", func(s string) bool {
			n, err := strconv.Atoi(s)
			return err == nil && n >= least && n <= 10_000_000
		})
	}
	oneOf("OTEL_SDK_DISABLED", "true", "false")
	for _, prefix := range []string{"OTEL_EXPORTER_OTLP_", "OTEL_EXPORTER_OTLP_TRACES_"} {
		oneOf(prefix+"PROTOCOL", "http/protobuf", "grpc")
		oneOf(prefix+"COMPRESSION", "gzip", "none")
		oneOf(prefix+"INSECURE", "true", "false")
		number(prefix+"TIMEOUT", 0)
	}
	for _, name := range []string{"SCHEDULE_DELAY", "EXPORT_TIMEOUT", "MAX_QUEUE_SIZE", "MAX_EXPORT_BATCH_SIZE"} {
		number("OTEL_BSP_"+name, 1)
	}
	for _, name := range []string{"ATTRIBUTE_COUNT", "ATTRIBUTE_VALUE_LENGTH", "SPAN_ATTRIBUTE_COUNT", "SPAN_ATTRIBUTE_VALUE_LENGTH", "SPAN_LINK_COUNT"} {
		number("OTEL_"+name+"_LIMIT", -1)
	}
	if list := words("OTEL_PROPAGATORS"); len(list) > 0 && !slices.Contains(list, "tracecontext") {
		warnf("OTEL_PROPAGATORS is ignored: Kelpie always uses tracecontext")
	}
}
