package node

import (
	"cmp"
	"context"
	"slices"

	"github.com/estorajed/estorajed/internal/feature/quota"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// Folders below the first are summed for the tokens that may read only those.
const (
	largestDepth    = 3
	largestPerDepth = 16
)

// largestFolders returns the largest folders of each depth in an index. The index is sorted, so only one folder of each
// depth is open at a time.
func largestFolders(ctx context.Context, scan func(inventory.ScanRequest) (inventory.Scan, error)) (largest []apitypes.Folder, err error) {
	var depths [1 + largestDepth]ranking // the first has the keys in no folder
	for r := (inventory.ScanRequest{Limit: inventory.ScanEntriesMax}); ; {
		page, err := scan(r)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return nil, err
		}
		for _, e := range page.Entries {
			if e.Kind != register.Data {
				continue
			}
			owner, _ := e.Key.Owner()
			k, cost := string(owner), quota.Cost(e.Key, e.Length)
			folder := inventory.Folder(k, "", "/")
			if folder == "" {
				depths[0].add("", cost)
			}
			for d := 1; d <= largestDepth && folder != ""; d, folder = d+1, inventory.Folder(k, folder, "/") {
				depths[d].add(folder, cost)
			}
		}
		if r.From = page.End; r.From == "" {
			break
		}
	}
	for i := range depths {
		depths[i].close()
		largest = append(largest, depths[i].top...)
	}
	return largest, nil
}

// A ranking keeps the largest of the folders that it is shown one after another.
type ranking struct {
	prefix string
	open   apitypes.Folder
	top    []apitypes.Folder // largest first
}

func (r *ranking) add(prefix string, cost int64) {
	if prefix != r.prefix {
		r.close()
		r.prefix = prefix
	}
	r.open.Keys, r.open.Bytes = r.open.Keys+1, r.open.Bytes+cost
}

func (r *ranking) close() {
	i := len(r.top)
	for i > 0 && r.top[i-1].Bytes < r.open.Bytes {
		i--
	}
	if r.open.Keys > 0 && i < largestPerDepth {
		r.open.Path = rules.Escape(r.prefix)
		r.top = slices.Insert(r.top[:min(len(r.top), largestPerDepth-1)], i, r.open)
	}
	r.open = apitypes.Folder{}
}
