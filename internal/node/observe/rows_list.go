package observe

import (
	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/base/telemetry"
)

// Values of the "result" label: how a list or an export ended.
const (
	ListOK = iota
	ListUnavailable
	ListOverload
	ListClient // the client left, stalled, or was refused
	ListFailed
)

// Values of the "result" label: how a node answered a request for a range of its index.
const (
	ScanOK = iota
	ScanStale
	ScanBuilding
	ScanUnsupported
	ScanAbandoned
	ScanFailed
)

// The labels of the metrics of lists.
var (
	ListFormats = label("format", []string{api.FormatText, api.FormatJSON, api.FormatTar})
	ListResults = label("result", []string{
		ListOK: "ok", ListUnavailable: "unavailable", ListOverload: "overload", ListClient: "client", ListFailed: "error",
	})
	ScanResults = label("result", []string{
		ScanOK: "ok", ScanStale: "stale", ScanBuilding: "building", ScanUnsupported: "unsupported", ScanAbandoned: "abandoned", ScanFailed: "error",
	})
)

func (f *families) list() []telemetry.Metric {
	format := []telemetry.Label{ListFormats}
	return []telemetry.Metric{
		{
			Name: "list_requests_total", Unit: "lists", Labels: []telemetry.Label{ListFormats, ListResults}, Target: &f.Lists,
			Help: "Lists of keys that have ended; the format 'tar' is an export.",
			Use:  "Only 'ok' is a complete list. 'unavailable' means that too few replicas answered, or that the node stopped. 'client' means that the client left, stalled or lacked permission.",
		},
		{
			Name: "list_duration_seconds", Unit: "seconds", Labels: format, Buckets: exponentialBuckets(0.001, 4, 13), Target: &f.ListDuration,
			Help: "Duration of complete lists and exports, including waits for the client.",
			Use:  "It grows with the number of keys listed, and with the tombstones between them.",
		},
		{
			Name: "list_keys_total", Unit: "keys", Labels: format, Target: &f.ListKeys,
			Help: "Keys and folders in lists and exports, counted when the request ends.",
			Use:  "Its increase over a night for the format 'tar' is the number of keys in the backup.",
		},
		{
			Name: "list_bytes_total", Unit: "bytes", Labels: format, Target: &f.ListBytes,
			Help: "Bytes of lists and exports, counted when the request ends.",
			Use:  "Its increase over a night for the format 'tar' is the size of the backup before compression.",
		},
		{
			Name: "list_scans_total", Unit: "scans", Labels: []telemetry.Label{ScanResults}, Target: &f.ListScans,
			Help: "Requests for a range of a node's index that this node's lists have made.",
			Use:  "'building' means that a node is building its index, and 'unsupported' that it needs an upgrade. 'stale' means that the ring was changing. 'abandoned' means that the list went on without a slow node.",
		},
		{
			Name: "list_scan_duration_seconds", Unit: "seconds", Buckets: telemetry.DurationBuckets(), Target: &f.ListScanDuration,
			Help: "Time that a node took to return a range of its index.",
			Use:  "A page of a list usually takes as long as one scan.",
		},
		{
			Name: "list_reads_total", Unit: "keys", Target: &f.ListReads,
			Help: "Keys that a list read one by one, as no majority of replicas agreed.",
			Use:  "If it nears the rate of list_keys_total, lists are slow because one replica is down and another is behind.",
		},
	}
}
