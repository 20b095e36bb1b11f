package main

import (
	"fmt"
	"strings"
)

// panel is a pair of bars in a chart.
type panel struct {
	title, load string
	unit        *unit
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

// chart draws Skiff and Kafka as SVG. A bar starts at zero and ends at the median. The line on it goes from the lowest
// round to the highest. The results must have both sides of every panel.
func chart(panels []panel, all results) []byte {
	var svg strings.Builder
	width, height := 2*panelWidth+chartMargin, (len(panels)+1)/2*panelHeight+2*chartMargin
	fmt.Fprintf(&svg,
		`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d">`+"\n", width, height)
	fmt.Fprintf(&svg, "%s\n"+`<rect class="paper" width="100%%" height="100%%" rx="8"/>`+"\n", chartStyle)
	for i, p := range panels {
		ours, theirs := spreadOf(all.of(p.load, skiff).values(p.unit)), spreadOf(all.of(p.load, kafka).values(p.unit))
		better := "less"
		if p.unit.moreIsBetter {
			better = "more"
		}
		fmt.Fprintf(&svg, `<g transform="translate(%d %d)">`+"\n", chartMargin+i%2*panelWidth, chartMargin+i/2*panelHeight)
		fmt.Fprintf(&svg, `<text class="title" y="12">%s <tspan class="soft">%s, %s is better</tspan></text>`+"\n",
			p.title, p.unit.name, better)
		scale := barWidthMax / max(theirs.high, ours.high)
		drawBar(&svg, "Skiff", 24, ours.times(scale), ours.median)
		drawBar(&svg, "Kafka", 48, theirs.times(scale), theirs.median)
		svg.WriteString("</g>\n")
	}
	fmt.Fprintf(&svg,
		`<text class="soft" x="%d" y="%d">A bar is the median of the rounds. The line on it is their range.</text>`+
			"\n</svg>\n",
		chartMargin, height-chartMargin)
	return []byte(svg.String())
}

func (s spread) times(factor float64) spread {
	return spread{s.low * factor, s.median * factor, s.high * factor}
}

// drawBar draws one bar, with its name before it and its value after it.
func drawBar(svg *strings.Builder, name string, top int, pixels spread, value float64) {
	fmt.Fprintf(svg, `<text y="%d">%s</text>`, top+14, name)
	fmt.Fprintf(svg, `<rect class="%s" x="%d" y="%d" width="%.1f" height="18" rx="2"/>`, name, barLeft, top, pixels.median)
	fmt.Fprintf(svg, `<path class="range" d="M%.1f %dv6m0 -3H%.1fm0 -3v6"/>`,
		barLeft+pixels.low, top+6, barLeft+pixels.high)
	fmt.Fprintf(svg, `<text x="%.1f" y="%d">%s</text>`+"\n", barLeft+pixels.high+8, top+14, number(value))
}
