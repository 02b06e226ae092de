package telemetry

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// batchSettings configure the SDK's batch processor.
type batchSettings struct {
	queueSpans int           // maximum number of spans that are queued or being sent
	batchSpans int           // maximum number of spans in one export request
	delay      time.Duration // interval at which a partial batch is sent
	timeout    time.Duration // time limit for sending one batch; 0 means none
}

const (
	defaultQueueSpans    = 8192
	maxQueueSpans        = 1 << 22 // the SDK allocates 16 bytes for each at startup
	defaultBatchSpans    = 1024    // about 250 kB; smaller batches cost more CPU time per span
	defaultDelayMillis   = 5000
	defaultTimeoutMillis = 30000
)

// batchSettingsFromEnv reads the OTEL_BSP_* variables. The SDK can read them too, but it panics on a negative size, and
// it does not tell which size it chose.
func batchSettingsFromEnv(getenv func(string) string, warn warnFunc) batchSettings {
	number := func(name string, lowest, highest, fallback int) int {
		text := strings.TrimSpace(getenv(name))
		if n, err := strconv.Atoi(text); err == nil && lowest <= n && n <= highest {
			return n
		}
		if text != "" {
			warn(name, text, fmt.Sprintf("a whole number from %d to %d", lowest, highest))
		}
		return fallback
	}
	queue := number("OTEL_BSP_MAX_QUEUE_SIZE", 1, maxQueueSpans, defaultQueueSpans)
	// By default, half of a small queue stays free for the spans that end while a batch is being sent.
	batch := number("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 1, math.MaxInt32, min(defaultBatchSpans, (queue+1)/2))
	return batchSettings{
		queueSpans: queue,
		batchSpans: min(batch, queue),
		delay:      time.Duration(number("OTEL_BSP_SCHEDULE_DELAY", 1, math.MaxInt32, defaultDelayMillis)) * time.Millisecond,
		timeout:    time.Duration(number("OTEL_BSP_EXPORT_TIMEOUT", 0, math.MaxInt32, defaultTimeoutMillis)) * time.Millisecond,
	}
}
