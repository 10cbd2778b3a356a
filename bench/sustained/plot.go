package main

import (
	"errors"
	"fmt"
	"image/color"
	"math"
	"path/filepath"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/font"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
)

const (
	timePlot       = "latency-over-time.svg"
	percentilePlot = "latency-by-percentile.svg"
	plotLinks      = "\n![The p99 latency of each second](" + timePlot + ")\n\n![Latency by percentile](" + percentilePlot + ")\n"
)

// trace is all steady rounds of one system.
type trace struct {
	name string
	result
}

// colors can be told apart with any common form of color blindness.
var colors = []color.Color{color.RGBA{213, 94, 0, 255}, color.RGBA{0, 114, 178, 255}, color.RGBA{0, 158, 115, 255}}

func savePlots(dir string, traces []trace) error {
	plot.DefaultFont = font.Font{Typeface: "Liberation", Variant: "Sans"}
	overTime := newPlot("End-to-end latency: p99 of each second", "Seconds of load")
	byPercentile := newPlot("End-to-end latency by percentile", "Percentile")
	byPercentile.X.Tick.Marker = plot.ConstantTicks{{Value: 0.3, Label: "50"}, {Value: 1, Label: "90"}, {Value: 2, Label: "99"},
		{Value: 3, Label: "99.9"}, {Value: 4, Label: "99.99"}}
	return errors.Join(save(overTime, filepath.Join(dir, timePlot), traces, timePoints),
		save(byPercentile, filepath.Join(dir, percentilePlot), traces, percentilePoints))
}

func newPlot(title, x string) *plot.Plot {
	p := plot.New()
	p.Title.Text, p.X.Label.Text, p.Y.Label.Text = title, x, "Milliseconds"
	p.Y.Scale, p.Y.Tick.Marker = plot.LogScale{}, plot.TickerFunc(latencyTicks)
	p.Legend.Top, p.Legend.Left = true, true
	grid := plotter.NewGrid()
	grid.Horizontal.Color, grid.Vertical.Color = color.Gray{Y: 225}, color.Gray{Y: 225}
	p.Add(grid)
	return p
}

func latencyTicks(least, most float64) (ticks []plot.Tick) {
	for decade := 1.0; decade <= most; decade *= 10 {
		for _, ms := range []float64{decade, 2 * decade, 5 * decade} {
			if ms >= least && ms <= most {
				ticks = append(ticks, plot.Tick{Value: ms, Label: fmt.Sprint(ms)})
			}
		}
	}
	return ticks
}

// save draws a solid line for each system's records, and a dashed one for the disk probe beside them.
func save(p *plot.Plot, file string, traces []trace, points func(series) plotter.XYs) error {
	for i, t := range traces {
		records, err := plotter.NewLine(points(t.records))
		if err != nil {
			return err
		}
		disk, err := plotter.NewLine(points(t.disk))
		if err != nil {
			return err
		}
		records.Color, records.Width = colors[i%len(colors)], 1.5
		disk.Color, disk.Width, disk.Dashes = records.Color, 0.6, []vg.Length{2, 2}
		p.Add(disk, records)
		p.Legend.Add(t.name, records)
		p.Legend.Add("disk probe beside "+t.name, disk)
	}
	p.Y.Max *= math.Pow(p.Y.Max/p.Y.Min, 0.3) // leaves room for the legend
	return p.Save(9*vg.Inch, 4*vg.Inch, file)
}

func timePoints(s series) (points plotter.XYs) {
	for second, ms := range s.perSecond(99) {
		if !math.IsNaN(ms) {
			points = append(points, plotter.XY{X: float64(second), Y: ms})
		}
	}
	return points
}

// percentilePoints places a percentile by its number of nines, which spreads out the tail.
func percentilePoints(s series) (points plotter.XYs) {
	d := s.sorted()
	for step := 6; step <= 80; step++ {
		nines := float64(step) / 20
		points = append(points, plotter.XY{X: nines, Y: d.ms(100 - 100*math.Pow(10, -nines))})
	}
	return points
}
