package main

import (
	"math"
	"testing"
	"time"
)

func TestMedian(t *testing.T) {
	for _, tc := range []struct {
		name   string
		values []float64
		want   float64
	}{
		{"one", []float64{3}, 3},
		{"odd, unsorted", []float64{9, 1, 5}, 5},
		{"even", []float64{4, 1, 3, 2}, 2.5},
		{"an outlier has no effect", []float64{10, 11, 12, 11, 9000}, 11},
	} {
		if got := median(tc.values); got != tc.want {
			t.Errorf("%s: median(%v) = %v, want %v", tc.name, tc.values, got, tc.want)
		}
	}
	if got := median(nil); !math.IsNaN(got) {
		t.Errorf("median(nil) = %v, want NaN", got)
	}
}

func TestMedianLeavesItsInputAlone(t *testing.T) {
	values := []float64{3, 1, 2}
	median(values)
	if values[0] != 3 || values[1] != 1 || values[2] != 2 {
		t.Errorf("median changed its input to %v, want [3 1 2]", values)
	}
}

func TestPercentile(t *testing.T) {
	hundred := make([]time.Duration, 100)
	for i := range hundred {
		hundred[i] = time.Duration(i + 1)
	}
	for _, tc := range []struct {
		name     string
		sorted   []time.Duration
		quantile float64
		want     time.Duration
	}{
		{"no values", nil, 0.5, 0},
		{"one value is every percentile", hundred[:1], 0.99, 1},
		{"p50 of 100 values", hundred, 0.5, 50},
		{"p99 of 100 values", hundred, 0.99, 99},
		{"p100 is the largest value", hundred, 1, 100},
		{"p0 is the smallest value", hundred, 0, 1},
		{"p99 of 10 values is the largest", hundred[:10], 0.99, 10},
	} {
		if got := percentile(tc.sorted, tc.quantile); got != tc.want {
			t.Errorf("%s: percentile(%v) = %v, want %v", tc.name, tc.quantile, got, tc.want)
		}
	}
}

func TestFormatRatio(t *testing.T) {
	steady := cpuComparison{costs: [][]float64{{1, 2, 1}, {1.1, 2.2, 1.1}}}
	withOutlier := cpuComparison{costs: [][]float64{{1, 1, 2}, {1.3, 7.7, 2.6}}}
	if got, want := formatRatio(1, steady), "**1.100**, total 1.100"; got != want {
		t.Errorf("one repetition: %q, want %q", got, want)
	}
	if got, want := formatRatio(1, steady, withOutlier, steady), "**1.100** (1.100 to 1.300), total 1.700"; got != want {
		t.Errorf("three repetitions: %q, want %q", got, want)
	}
}
