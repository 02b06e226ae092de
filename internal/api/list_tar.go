package api

import (
	"net/http"
	"time"

	"github.com/estorajed/estorajed/internal/model/tarfile"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// sendArchive sends the listed keys with their values, as a tar file. After an error, the archive lacks its end, and
// exchange.fail cuts the connection.
func (x *exchange) sendArchive() error {
	q := x.listing.query
	switch {
	case q.Limit > 0: // a key that is deleted before its value is read would make a page look like the last
		return badListRequest("an archive has no pages: leave out limit")
	case x.request.Method == http.MethodHead:
		return x.sendList(archiveHead{})
	}
	export, err := x.server.config.Export(x.ctx, x.server.keyRequests.Load)
	if err != nil {
		return err
	}
	w, err := tarfile.NewWriter(archiveBody{x}, beginOf(q, export.Cluster(), x.now()))
	if err != nil {
		return err
	}
	mayLackKeys := false
	err = x.server.config.List(x.ctx, q, func(page listing.Page) error {
		if err := x.notePage(page); err != nil {
			return err
		}
		mayLackKeys = mayLackKeys || page.MayLackKeys
		err := export.Values(x.ctx, page.Items, func(v listing.Value) error { return w.Add(entryOf(&v), v.Body) })
		if err == nil && x.listing.isSilent() {
			err = w.KeepAlive()
		}
		if err != nil {
			return err
		}
		return w.Flush()
	})
	if err != nil {
		return err
	}
	return w.Close(mayLackKeys)
}

func beginOf(q listing.Query, cluster string, now time.Time) tarfile.Begin {
	b := tarfile.Begin{Cluster: cluster, Prefix: tarfile.Text(q.Prefix), After: tarfile.Text(q.After), Time: now}
	for _, prefix := range narrowedTo(q) {
		b.Within = append(b.Within, tarfile.Text(prefix))
	}
	return b
}

func entryOf(v *listing.Value) tarfile.Entry {
	e := tarfile.Entry{Key: string(v.Key), Exported: true, Damaged: v.Damaged}
	if v.Damaged {
		return e
	}
	r := &v.Record
	e.Size, e.Sum, e.Type = r.Value.Length, r.Value.Sum, r.MediaType()
	e.ETag, e.Time = entityTag(r.Version), r.Date()
	if deadline := r.Deadline(); deadline != 0 {
		e.Expires, e.OwnTTL = deadline.Time(), !r.RuleLifetime().ByRule
	}
	for _, f := range r.Metadata {
		if f.Name == contentEncoding {
			e.Encoding = f.Value
		}
	}
	return e
}

// An archiveBody is the response's body. The status is sent with the first bytes.
type archiveBody struct{ x *exchange }

func (b archiveBody) Write(p []byte) (int, error) {
	if err := b.x.sendListPart(http.StatusOK, tarfile.MediaType, p); err != nil {
		return 0, err
	}
	return len(p), nil
}

// archiveHead answers HEAD, which needs the status and the type, but no values.
type archiveHead struct{ textList }

func (archiveHead) contentType() string { return tarfile.MediaType }
