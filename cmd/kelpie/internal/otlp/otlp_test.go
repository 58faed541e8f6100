package otlp

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/trace"

	"github.com/kelpiehq/kelpie/internal/basics/tracing"
)

// setVariables replaces all OTEL_* variables. The names in list lack that prefix.
func setVariables(t *testing.T, list string) {
	for _, e := range os.Environ() {
		if name, _, _ := strings.Cut(e, "="); strings.HasPrefix(name, "OTEL_") {
			t.Setenv(name, "")
		}
	}
	for e := range strings.FieldsSeq(list) {
		name, value, _ := strings.Cut(e, "=")
		t.Setenv("OTEL_"+name, value)
	}
}

func TestOnlyAnEndpointOrAnExporterTurnsTracesOn(t *testing.T) {
	const endpoint = "EXPORTER_OTLP_ENDPOINT=http://c.invalid "
	for list, want := range map[string]struct{ on, warning bool }{
		"": {},
		"SERVICE_NAME=x EXPORTER_OTLP_METRICS_ENDPOINT=http://c.invalid": {},
		endpoint: {on: true},
		"EXPORTER_OTLP_TRACES_ENDPOINT=https://c.invalid/t":          {on: true},
		"TRACES_EXPORTER=OTLP":                                       {on: true},
		"TRACES_EXPORTER=console,otlp":                               {on: true, warning: true},
		endpoint + "TRACES_EXPORTER=none":                            {},
		endpoint + "SDK_DISABLED=True":                               {},
		endpoint + "TRACES_EXPORTER=zipkin":                          {warning: true},
		endpoint + "EXPORTER_OTLP_TRACES_ENDPOINT=http://":           {warning: true},
		"TRACES_EXPORTER=otlp EXPORTER_OTLP_ENDPOINT=c.invalid:4318": {warning: true},
		`EXPORTER_OTLP_ENDPOINT="http://c.invalid"`:                  {warning: true},
	} {
		setVariables(t, list)
		warning := ""
		if on := wanted(func(format string, args ...any) { warning = fmt.Sprintf(format, args...) }); on != want.on || (warning != "") != want.warning {
			t.Errorf("%s: on %v with the warning %q, want %+v", list, on, warning, want)
		}
	}
}

func TestAProcessEndsWhileTheCollectorHangs(t *testing.T) {
	answer, warnings := make(chan struct{}), make(chan string, 10)
	collector := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-answer }))
	defer collector.Close()
	defer close(answer)
	setVariables(t, "BSP_EXPORT_TIMEOUT=600000 EXPORTER_OTLP_TIMEOUT=600000 EXPORTER_OTLP_ENDPOINT="+collector.URL)
	stop := Start(Options{Warn: func(text string) { warnings <- text }})
	_, span := tracing.Start(t.Context(), "send", trace.SpanKindProducer)
	span.End()
	stop()
	for len(warnings) > 0 {
		if strings.Contains(<-warnings, "did not answer within 500ms") {
			return
		}
	}
	t.Error("there is no warning")
}

func TestASizeAtWhichTheSDKPanicsIsIgnored(t *testing.T) {
	collector := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer collector.Close()
	const huge = "=4611686018427387904 "
	setVariables(t, "BSP_MAX_QUEUE_SIZE"+huge+"BSP_MAX_EXPORT_BATCH_SIZE"+huge+"EXPORTER_OTLP_ENDPOINT="+collector.URL)
	var warnings string
	Start(Options{Warn: func(text string) { warnings += text }})()
	if strings.Count(warnings, "is ignored") != 2 {
		t.Errorf("the warnings are %q", warnings)
	}
}
