package main

import (
	"fmt"
	"io"
	"strings"
)

// panels are the pairs of bars in the chart, row by row.
var panels = []struct{ title, better, workload, unit string }{
	{"Produce 1 KiB records", "more", "produce", "MB/s"},
	{"Server CPU to produce", "less", "produce", "CPU s/GB"},
	{"Consume", "more", "consume", "MB/s"},
	{"Server CPU to consume", "less", "consume", "CPU s/GB"},
	{"Produce to 1,000 partitions", "more", "partitions", "records/s"},
	{"Memory of all servers", "less", "partitions", "resident MB"},
	{"Median produce latency", "less", "latency", "p50 ms"},
	{"Slowest 1 % of produce requests", "less", "latency", "p99 ms"},
}

// The geometry of the chart, in pixels.
const (
	panelWidth, panelHeight = 430, 98
	barLeft, barWidthMax    = 48, 290
	chartMargin             = 20
)

// chartStyle sets a background, because the page around the image may have either colour scheme.
const chartStyle = `<style>
text { font: 13px system-ui, sans-serif; fill: #1c1e23 } .title { font-weight: 600 } .soft { fill: #5f6470; font-weight: 400 }
.paper { fill: #fcfcfa } .Skiff { fill: #5b8def } .Kafka { fill: #c5c9d3 } .range { stroke: #1c1e23; fill: none }
@media (prefers-color-scheme: dark) {
text { fill: #e8e9ec } .soft { fill: #a0a5b1 } .paper { fill: #16181d } .Kafka { fill: #565c6a } .range { stroke: #e8e9ec }
}
</style>`

// chart reads the JSON lines of runs on Skiff and Kafka, and draws them as SVG. A bar starts at zero and ends at the
// median. The line on it goes from the lowest run to the highest.
func chart(in io.Reader, out io.Writer) error {
	all, err := readRuns(in)
	if err != nil {
		return err
	}
	var svg strings.Builder
	width, height := 2*panelWidth+chartMargin, (len(panels)+1)/2*panelHeight+2*chartMargin
	fmt.Fprintf(&svg, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d">`+"\n", width, height)
	fmt.Fprintf(&svg, "%s\n"+`<rect class="paper" width="100%%" height="100%%" rx="8"/>`+"\n", chartStyle)
	for i, p := range panels {
		both, err := all.spreads(comparison{workload: p.workload, unit: p.unit, base: "kafka", of: "skiff"})
		if err != nil {
			return err
		}
		fmt.Fprintf(&svg, `<g transform="translate(%d %d)">`+"\n", chartMargin+i%2*panelWidth, chartMargin+i/2*panelHeight)
		fmt.Fprintf(&svg, `<text class="title" y="12">%s <tspan class="soft">%s, %s is better</tspan></text>`+"\n", p.title, p.unit, p.better)
		scale := barWidthMax / max(both[0].high, both[1].high)
		drawBar(&svg, "Skiff", 24, both[1].times(scale), both[1].median)
		drawBar(&svg, "Kafka", 48, both[0].times(scale), both[0].median)
		svg.WriteString("</g>\n")
	}
	fmt.Fprintf(&svg, `<text class="soft" x="%d" y="%d">A bar is the median of the runs. The line on it is their range.</text>`+"\n</svg>\n",
		chartMargin, height-chartMargin)
	_, err = io.WriteString(out, svg.String())
	return err
}

func (s spread) times(factor float64) spread {
	return spread{s.low * factor, s.median * factor, s.high * factor}
}

// drawBar draws one bar, with its name before it and its value after it.
func drawBar(svg *strings.Builder, name string, top int, pixels spread, value float64) {
	digits := 0
	switch {
	case value < 1:
		digits = 2
	case value < 100:
		digits = 1
	}
	fmt.Fprintf(svg, `<text y="%d">%s</text>`, top+14, name)
	fmt.Fprintf(svg, `<rect class="%s" x="%d" y="%d" width="%.1f" height="18" rx="2"/>`, name, barLeft, top, pixels.median)
	fmt.Fprintf(svg, `<path class="range" d="M%.1f %dv6m0 -3H%.1fm0 -3v6"/>`, barLeft+pixels.low, top+6, barLeft+pixels.high)
	fmt.Fprintf(svg, `<text x="%.1f" y="%d">%.*f</text>`+"\n", barLeft+pixels.high+8, top+14, digits, value)
}
