package main

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/plotutil"
)

// soakSamples are the measurements of the soak test in test/e2e.
type soakSamples struct {
	quantities, series []string // in the order of the file; a series is a node or a percentile
	points             map[soakCurve]plotter.XYs
}

type soakCurve struct{ quantity, series string }

// plotSoak draws one plot over time for each quantity in a CSV file of the soak test.
func plotSoak(w io.Writer, path string) error {
	samples, err := readSoakSamples(path)
	if err != nil {
		return err
	}
	var plots []*plot.Plot
	for _, quantity := range samples.quantities {
		p, err := samples.plot(quantity)
		if err != nil {
			return err
		}
		plots = append(plots, p)
	}
	return writePlots(w, plots)
}

// readSoakSamples reads a file with the columns minute, quantity, series and value, after a header.
func readSoakSamples(path string) (*soakSamples, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	r := csv.NewReader(f)
	r.FieldsPerRecord = 4
	records, err := r.ReadAll()
	if err != nil {
		return nil, err
	}
	if len(records) < 2 {
		return nil, fmt.Errorf("%s has no samples", path)
	}
	s := &soakSamples{points: map[soakCurve]plotter.XYs{}}
	for _, record := range records[1:] {
		minute, minuteErr := strconv.ParseFloat(record[0], 64)
		value, valueErr := strconv.ParseFloat(record[3], 64)
		if err := errors.Join(minuteErr, valueErr); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		c := soakCurve{quantity: record[1], series: record[2]}
		s.quantities, s.series = appendIfNew(s.quantities, c.quantity), appendIfNew(s.series, c.series)
		s.points[c] = append(s.points[c], plotter.XY{X: minute, Y: value})
	}
	return s, nil
}

func appendIfNew(names []string, name string) []string {
	if slices.Contains(names, name) {
		return names
	}
	return append(names, name)
}

// plot draws all series of one quantity. A series has the same color in every plot.
func (s *soakSamples) plot(quantity string) (*plot.Plot, error) {
	p := plot.New()
	p.Title.Text, p.X.Label.Text = quantity, "minute"
	p.Legend.Top, p.Legend.TextStyle.Font.Size = true, 8
	p.Add(plotter.NewGrid())
	for i, series := range s.series {
		points := s.points[soakCurve{quantity, series}]
		if points == nil {
			continue
		}
		line, err := plotter.NewLine(points)
		if err != nil {
			return nil, err
		}
		line.Color = plotutil.Color(i)
		p.Add(line)
		p.Legend.Add(series, line)
	}
	p.X.Min, p.Y.Min = 0, 0
	p.Y.Max *= 1.6 // leave room for the legend
	return p, nil
}
