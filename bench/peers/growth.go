package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"image/color"
	"io"
	"os"
	"slices"
	"strconv"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"
)

// growthPoint is one line of the output of `bench -growth -json`.
type growthPoint struct {
	ScaledQuantity string  `json:"of"`
	Count          int     `json:"count"`
	Cost           string  `json:"cost"`
	Value          float64 `json:"value"`
}

// curve is a series of measurements that shows how a cost grows with a count, such as the number of locks.
type curve struct {
	scaledQuantity, cost string
	points               plotter.XYs
}

const (
	plotWidth  = 11 * vg.Centimeter
	plotHeight = 6 * vg.Centimeter
	columns    = 2
)

// writeGrowthReport measures how sidelock's costs scale and plots them in bench/growth.svg.
func (s *suite) writeGrowthReport(ctx context.Context) error {
	cmd := s.benchCommand(ctx, "-growth")
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	var curves []*curve
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var p growthPoint
		if err := json.Unmarshal(lines.Bytes(), &p); err != nil {
			return fmt.Errorf("%s: %w", lines.Bytes(), err)
		}
		fmt.Printf("%9d %-9s %10.2f  %s\n", p.Count, p.ScaledQuantity, p.Value, p.Cost)
		curves = addPoint(curves, p)
	}
	if err := cmd.Wait(); err != nil {
		return err
	}
	return drawCurves(curves, "../growth.svg")
}

func addPoint(curves []*curve, p growthPoint) []*curve {
	at := plotter.XY{X: float64(p.Count), Y: p.Value}
	for _, c := range curves {
		if c.scaledQuantity == p.ScaledQuantity && c.cost == p.Cost {
			c.points = append(c.points, at)
			return curves
		}
	}
	return append(curves, &curve{p.ScaledQuantity, p.Cost, plotter.XYs{at}})
}

// drawCurves draws each curve in a separate plot. Both axes are logarithmic, so a cost that is proportional to the
// count rises by one decade per decade.
func drawCurves(curves []*curve, path string) error {
	var plots []*plot.Plot
	for _, c := range curves {
		p, err := drawCurve(c)
		if err != nil {
			return err
		}
		plots = append(plots, p)
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(writePlots(f, plots), f.Close())
}

// writePlots writes one SVG image, in which the plots are arranged in rows.
func writePlots(w io.Writer, plots []*plot.Plot) error {
	for len(plots)%columns != 0 {
		plots = append(plots, nil)
	}
	rows := slices.Collect(slices.Chunk(plots, columns))
	canvas := vgsvg.New(columns*plotWidth, vg.Length(len(rows))*plotHeight)
	tiles := draw.Tiles{Rows: len(rows), Cols: columns, PadX: vg.Centimeter / 2, PadY: vg.Centimeter / 2}
	for r, row := range plot.Align(rows, tiles, draw.New(canvas)) {
		for c, at := range row {
			if rows[r][c] != nil {
				rows[r][c].Draw(at)
			}
		}
	}
	_, err := canvas.WriteTo(w)
	return err
}

// abbreviatedLogTicks labels the powers of ten in abbreviated form, such as 1k for 1000.
func abbreviatedLogTicks(low, high float64) []plot.Tick {
	ticks := plot.LogTicks{Prec: -1}.Ticks(low, high)
	for i := range ticks {
		switch v := ticks[i].Value; {
		case ticks[i].Label == "":
		case v >= 1e6:
			ticks[i].Label = strconv.FormatFloat(v/1e6, 'f', -1, 64) + "M"
		case v >= 1e3:
			ticks[i].Label = strconv.FormatFloat(v/1e3, 'f', -1, 64) + "k"
		}
	}
	return ticks
}

// drawCurve returns the plot of one curve.
func drawCurve(c *curve) (*plot.Plot, error) {
	p := plot.New()
	p.Title.Text = c.cost
	p.X.Label.Text = c.scaledQuantity
	for _, axis := range []*plot.Axis{&p.X, &p.Y} {
		axis.Scale = plot.LogScale{}
		axis.Tick.Marker = plot.TickerFunc(abbreviatedLogTicks)
	}
	line, dots, err := plotter.NewLinePoints(c.points)
	if err != nil {
		return nil, err
	}
	line.Color = color.RGBA{R: 0x1f, G: 0x5f, B: 0xbf, A: 0xff}
	dots.Color = line.Color
	dots.Shape = draw.CircleGlyph{}
	p.Add(plotter.NewGrid(), line, dots)
	// Pad the Y axis to span more than a decade, so that a constant cost looks flat.
	low, high := c.points[0].Y, c.points[0].Y
	for _, at := range c.points {
		low, high = min(low, at.Y), max(high, at.Y)
	}
	p.Y.Min, p.Y.Max = low/2, max(high*2, low*10)
	return p, nil
}
