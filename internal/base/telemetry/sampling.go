package telemetry

import (
	"encoding/binary"
	"strconv"
	"strings"
)

// A sampler decides which traces are sampled, which means recorded and exported. It decides once, when a request
// arrives, before any span is built.
type sampler struct {
	fraction    float64 // fraction of new traces to sample
	bound       uint64  // a trace is sampled if 63 bits of its id, read as a number, are below this bound
	parentBased bool    // whether to follow the remote caller's sampling decision
}

// ratioSampler returns a sampler that samples the given fraction of traces. As in the OpenTelemetry SDK, the choice
// depends on the trace id, so services with the same fraction sample the same traces.
func ratioSampler(fraction float64, parentBased bool) sampler {
	return sampler{fraction, uint64(fraction * (1 << 63)), parentBased}
}

// newSampler builds a sampler from OTEL_TRACES_SAMPLER and OTEL_TRACES_SAMPLER_ARG, as OpenTelemetry specifies. If the
// sampler name is unset or unknown, newSampler returns the default sampler. The default samples the given fraction of
// new traces, and follows the remote caller's decision for all others.
func newSampler(fraction float64, getenv func(string) string, warn warnFunc) sampler {
	name := strings.ToLower(strings.TrimSpace(getenv("OTEL_TRACES_SAMPLER")))
	fallback := ratioSampler(fraction, true)
	if name == "" {
		return fallback
	}
	kind, parentBased := strings.CutPrefix(name, "parentbased_")
	switch kind {
	case "always_on":
		return ratioSampler(1, parentBased)
	case "always_off":
		return ratioSampler(0, parentBased)
	case "traceidratio":
		return ratioSampler(parseRatio(getenv("OTEL_TRACES_SAMPLER_ARG"), warn), parentBased)
	}
	warn("OTEL_TRACES_SAMPLER", name, "always_on, always_off, traceidratio, each optionally prefixed with parentbased_")
	return fallback
}

// parseRatio reads a number from 0 to 1. It returns 1 if text is empty or invalid.
func parseRatio(text string, warn warnFunc) float64 {
	text = strings.TrimSpace(text)
	if text == "" {
		return 1
	}
	ratio, err := strconv.ParseFloat(text, 64)
	if err != nil || !(ratio >= 0 && ratio <= 1) {
		warn("OTEL_TRACES_SAMPLER_ARG", text, "a number from 0 to 1")
		return 1
	}
	return ratio
}

// shouldSample decides whether t is sampled. fromCaller says that t.Sampled holds a remote caller's decision. For a new
// trace, fromCaller is false. It is also false if the caller asked for sampling but maxClientSampleRate is exceeded.
func (s sampler) shouldSample(t Trace, fromCaller bool) bool {
	if fromCaller && s.parentBased {
		return t.Sampled
	}
	return binary.BigEndian.Uint64(t.ID[8:])>>1 < s.bound
}
