package keyfile

import (
	"bytes"
	"testing"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

func stampOf(n uint64) register.Stamp { return register.Stamp{Time: register.Time(n), Node: 3} }

func TestFooterIsReadableText(t *testing.T) {
	rec := register.Record{Ballot: stampOf(0x1a2090f76c80001), Version: stampOf(0x1a2090f76c80001), Kind: register.Data, Value: register.Value{Length: 1024}}
	b := AppendTrailer(nil, "greeting", &rec, []uint32{7})
	line := string(b[len(b)-footerSize:])
	want := "\nestoraje1 value     length 00000000000000001024 trailer 00000062 ballot 01a2090f76c80001-00000003 version 01a2090f76c80001-00000003 crc "
	if len(line) != footerSize || line[:len(want)] != want || line[footerSize-1] != '\n' {
		t.Errorf("the footer is %q, want %q and a checksum", line, want)
	}
}

func TestUpperCaseChecksumIsRefused(t *testing.T) {
	rec := register.Record{Ballot: stampOf(9), Version: stampOf(8), Kind: register.Data}
	for i := range 100 { // try values until the hexadecimal checksum contains a letter
		value := []byte{byte(i)}
		rec.Value.Length = int64(len(value))
		b := AppendTrailer(nil, "a/b", &rec, Checksums(value))
		crc := b[len(b)-9:]
		if bytes.Equal(crc, bytes.ToUpper(crc)) {
			continue
		}
		if _, err := parseTrailer(b, int64(len(value)+len(b))); err != nil {
			t.Fatal(err)
		}
		copy(crc, bytes.ToUpper(crc))
		if _, err := parseTrailer(b, int64(len(value)+len(b))); err == nil {
			t.Errorf("a trailer with the upper-case checksum %s was accepted; want an error", crc)
		}
		return
	}
	t.Fatal("none of the 100 checksums contains a letter; the test needs one that does")
}

func FuzzKeyFile(f *testing.F) {
	past := []register.HistoryEntry{{Version: stampOf(1), Operation: stampOf(2)}}
	meta := []register.Field{{Name: register.ContentType, Value: "text/plain"}}
	for k, rec := range map[key.Key]register.Record{
		"a/b":      {Ballot: stampOf(9), Version: stampOf(8), Operation: stampOf(7), History: past, Kind: register.Data, Metadata: meta, Value: register.Value{Length: 5, Sum: 77, Inline: []byte("hello")}},
		"\x00\xff": {Ballot: stampOf(9), Kind: register.Tombstone},
	} {
		value := rec.Value.Inline
		f.Add(AppendTrailer(bytes.Clone(value), k, &rec, Checksums(value)))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		size := int64(len(b))
		if size < int64(footerSize) {
			return
		}
		n, err := trailerLength(b[len(b)-footerSize:], size)
		if err != nil {
			return
		}
		got, err := parseTrailer(b[len(b)-footerSize-n:], size)
		if err != nil {
			return
		}
		if encoded := AppendTrailer(nil, got.Key, &got.Rec, got.Blocks); !bytes.HasSuffix(b, encoded) {
			t.Errorf("the trailer decodes to %+v, which encodes to different bytes", got)
		}
	})
}
