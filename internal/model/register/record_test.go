package register

import (
	"bytes"
	"strings"
	"testing"
)

func fullRecord() Record {
	r := makeRecord(Data, 0x30, 0x20, 1, 2, 3, 4, 5, 6, 7, 8)
	r.Metadata = []Field{{ContentType, "text/plain"}, {"", ""}, {"x", strings.Repeat("long", 100)}}
	r.Value = Value{Length: 1 << 40, Sum: 1<<64 - 1}
	return r
}

func TestRecordFieldsRoundTrip(t *testing.T) {
	for _, r := range []Record{{}, fullRecord(), makeRecord(Tombstone, 1, 1)} {
		b := append(r.AppendFields([]byte("before")), "after"...)
		got, rest, err := DecodeFields(b[len("before"):])
		if err != nil || string(rest) != "after" || !bytes.Equal(got.AppendFields(nil), r.AppendFields(nil)) {
			t.Errorf("round trip of %+v returned %+v, remaining bytes %q, error %v", r, got, rest, err)
		}
	}
}

func TestTruncatedFieldsAreRefused(t *testing.T) {
	r := fullRecord()
	b := r.AppendFields(nil)
	for n := range b {
		if got, _, err := DecodeFields(b[:n]); err == nil {
			t.Fatalf("the first %d of %d bytes were decoded as %+v; want an error", n, len(b), got)
		}
	}
}

func FuzzDecodeFields(f *testing.F) {
	r := fullRecord()
	f.Add(r.AppendFields(nil))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		r, rest, err := DecodeFields(b)
		if err != nil {
			return
		}
		again, _, err := DecodeFields(r.AppendFields(nil))
		if err != nil || !bytes.Equal(again.AppendFields(nil), r.AppendFields(nil)) || len(rest) > len(b) {
			t.Errorf("%x decodes to %+v, which does not survive a round trip: %v", b, r, err)
		}
	})
}

func TestStampRoundTrip(t *testing.T) {
	for _, s := range []Stamp{{}, bal(1, 2), {1<<64 - 1, 1<<32 - 1}} {
		if got, err := ParseStamp(s.String()); err != nil || got != s {
			t.Errorf("ParseStamp(%v) = %v, %v; want the original stamp", s, got, err)
		}
	}
	for _, text := range []string{"", "1", "1-", "-1", "1-2-3", "x-1", "1-x", "1-100000000", "10000000000000000-1", " 1-1"} {
		if got, err := ParseStamp(text); err == nil {
			t.Errorf("ParseStamp(%q) = %v, want an error", text, got)
		}
	}
}
