package dashboard

import (
	"math"
	"testing"
	"time"
)

func TestFormats(t *testing.T) {
	for _, pair := range [][2]string{
		{number(1234567), "1,234,567"}, {number(-100), "-100"}, {plural(1, "job"), "1 job"}, {size(1536), "1.5 KiB"},
		{duration(2400 * time.Millisecond), "2.4 s"}, {duration(2 * time.Hour), "2 h"}, {duration(130 * time.Minute), "2 h 10 min"},
		{shortName("vm1.example.org"), "vm1"}, {shortName("worker-eu-west-3"), "…west-3"}, {shortName("10.0.113.27"), "…113.27"},
		{duration(100 * time.Second), "100 s"}, {troubleText(1, 3), "1 of 3 queues has trouble."}, {troubleText(2, 3), "2 of 3 queues have trouble."},
		{percent(0.0001), "< 0.1 %"},
		{visible("a\u202e\xff\x1b東\n"), `a\u202e\xff\u001b東` + "\n"},
		{link("/jobs?a=1&b=2", "a", "", "c", "x&y"), "/jobs?b=2&c=x%26y"},
		{localAddress("/jobs?a=//"), "/jobs?a=//"}, {localAddress("//a.example"), "/"}, {localAddress(`/\a.example`), "/"},
		{localAddress("/\t/a.example"), "/"}, {localAddress("https://a.example"), "/"},
		{localAddress("/../app"), "/"}, {localAddress("/a/.%2E/%2e./app"), "/"}, {localAddress("/..#a"), "/"},
		{localAddress(jobURL("a", "..")), "/queues/a/jobs/..%20"},
	} {
		if pair[0] != pair[1] {
			t.Errorf("got %q, want %q", pair[0], pair[1])
		}
	}
}

func TestNothingOverlapsInThePictureOfTheCluster(t *testing.T) {
	const radius = 42
	for n := range rowsPerPage + 1 {
		for _, p := range clusterPictures(make([]nodeRow, n)) {
			for i, d := range p.Discs {
				fits := min(d.X, d.Y, p.Width-d.X, p.Height-d.Y) >= radius && (max(d.X-p.X, p.X-d.X) > 62+radius || max(d.Y-p.Y, p.Y-d.Y) > 34+radius)
				for _, other := range p.Discs[:i] {
					fits = fits && math.Hypot(float64(d.X-other.X), float64(d.Y-other.Y)) >= 2*radius
				}
				if !fits {
					t.Errorf("%s: node %d of %d has no room at %d, %d", p.Class, i, n, d.X, d.Y)
				}
			}
		}
	}
}
