package archive

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestExportImportAndVerifySelectTheSameKeys(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	names := func(n int) (list []string) {
		for range n {
			var name strings.Builder
			name.WriteString("k")
			for range 1 + random.IntN(3) {
				name.WriteString([]string{"\x00", "a", "b", "/", "\xff"}[random.IntN(5)])
			}
			list = append(list, name.String())
		}
		return list
	}
	all := map[string]value{}
	for _, k := range names(200) {
		all[k] = value{Data: "v"}
	}
	source := newFakeCluster(t, maps.Clone(all))
	whole := source.export(t)
	for range 40 {
		prefixes, keys, except := names(random.IntN(3)), names(random.IntN(3)), names(random.IntN(3))
		want := maps.Clone(all)
		maps.DeleteFunc(want, func(k string, _ value) bool {
			begins := func(prefix string) bool { return strings.HasPrefix(k, prefix) }
			return slices.ContainsFunc(except, begins) || len(prefixes)+len(keys) > 0 && !slices.ContainsFunc(prefixes, begins) && !slices.Contains(keys, k)
		})
		var part bytes.Buffer
		j := source.job(t)
		j.Select(prefixes, keys, except)
		j.expect(t, j.Export(t.Context(), &part))
		j = source.job(t)
		j.expect(t, j.Verify(t.Context(), openTar(t, part.Bytes())))
		for i, archive := range [][]byte{part.Bytes(), whole} {
			c := newFakeCluster(t, nil)
			if j = c.job(t); i == 1 {
				j.Select(prefixes, keys, except)
			}
			err := j.Import(t.Context(), openTar(t, archive), false)
			matches := func(isIn func(k string) bool) bool { return slices.ContainsFunc(slices.Collect(maps.Keys(want)), isIn) }
			lacksOne := slices.ContainsFunc(keys, func(key string) bool { return !matches(func(k string) bool { return k == key }) }) ||
				slices.ContainsFunc(prefixes, func(prefix string) bool { return !matches(func(k string) bool { return strings.HasPrefix(k, prefix) }) })
			switch {
			case len(want) == 0:
			case i == 1 && lacksOne:
				if err != nil || j.Progress.Problems.Load() == 0 {
					t.Errorf("an import of %q and %q, of which one matches nothing, ends with %v and no problem", keys, prefixes, err)
				}
			default:
				j.expect(t, err)
			}
			c.expect(t, want)
		}
	}
}

func TestPrefixThatReachesASiblingIsPointedOut(t *testing.T) {
	for prefix, want := range map[string][]string{"test": {`"test2/"`}, "test/": nil, "test2": nil, "": nil} {
		var got []string
		j := newFakeCluster(t, map[string]value{"test": {}, "test/a": {}, "test2/a": {}, "test2/b": {}}).job(t)
		j.Prefix, j.Note = prefix, func(text string) { got = append(got, text[strings.LastIndexByte(text, ' ')+1:]) }
		j.expect(t, j.Delete(t.Context(), func(int64, int64) error {
			if !slices.Equal(got, want) {
				t.Errorf("before the question, %q points out %q, want %q", prefix, got, want)
			}
			return nil
		}))
	}
}
