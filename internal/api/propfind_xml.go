package api

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

const (
	davNamespace = "DAV:"

	maxPropfindBytes = 16 << 10
	// maxPropertyBytes bounds the names of the requested properties, which the response repeats for every key.
	maxPropertyBytes = 4 << 10
)

// allProperties are the properties that a file has. A folder has only the first two.
var allProperties = []xml.Name{
	{Space: davNamespace, Local: "resourcetype"},
	{Space: davNamespace, Local: "getlastmodified"},
	{Space: davNamespace, Local: "getcontentlength"},
	{Space: davNamespace, Local: "getcontenttype"},
	{Space: davNamespace, Local: "getetag"},
}

// A multistatus writes the response to one PROPFIND. Each resource has a line of its own.
type multistatus struct {
	properties []xml.Name
	named      bool // the client has named the properties, so it is told which ones a resource lacks
	namesOnly  bool
	now        time.Time
	root       string // begins each path; see forwardedPrefix
}

// newMultistatus reads the body of a PROPFIND. An empty body asks for all properties.
func newMultistatus(body []byte) (*multistatus, error) {
	m := &multistatus{properties: allProperties}
	if len(bytes.TrimSpace(body)) == 0 {
		return m, nil
	}
	var request struct {
		XMLName  xml.Name  `xml:"DAV: propfind"`
		AllProp  *struct{} `xml:"DAV: allprop"`
		PropName *struct{} `xml:"DAV: propname"`
		Prop     []struct {
			Elements []struct{ XMLName xml.Name } `xml:",any"`
		} `xml:"DAV: prop"`
	}
	decoder := xml.NewDecoder(bytes.NewReader(body))
	decoder.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil } // WebDAV's names are ASCII
	if err := decoder.Decode(&request); err != nil {
		return nil, err
	}
	if m.namesOnly = request.PropName != nil; m.namesOnly || request.AllProp != nil {
		return m, nil
	}
	m.properties, m.named = nil, true
	var names []byte
	for _, prop := range request.Prop {
		for _, e := range prop.Elements {
			if !isLocalName(e.XMLName.Local) {
				return nil, fmt.Errorf("%.64q is not the name of a property", e.XMLName.Local)
			}
			if names = appendProperty(names, e.XMLName, ""); len(names) > maxPropertyBytes {
				return nil, errors.New("it names too many properties")
			}
			m.properties = append(m.properties, e.XMLName)
		}
	}
	if m.properties == nil {
		return nil, errors.New("it has neither allprop, nor propname, nor a property in prop")
	}
	return m, nil
}

// isLocalName reports whether name is valid without a prefix. The decoder lets more pass, such as the 1 of a:1.
func isLocalName(name string) bool {
	return !strings.Contains(name, ":") && xml.Unmarshal([]byte("<"+name+"/>"), &struct{}{}) == nil
}

func (*multistatus) appendStart(b []byte) []byte {
	return append(b, xml.Header+`<D:multistatus xmlns:D="DAV:">`+"\n"...)
}

func (*multistatus) appendEnd(b []byte) []byte { return append(b, "</D:multistatus>\n"...) }

// appendMember appends an item of a folder. An item whose name is empty, . or .. gets 409 in place of properties.
// Clients resolve such a name to another folder, and might then copy files to places outside their target.
func (m *multistatus) appendMember(b []byte, folder string, item *listing.Item) []byte {
	switch strings.TrimSuffix(strings.TrimPrefix(string(item.Key), folder), "/") {
	case "", ".", "..":
	default:
		return m.appendResource(b, item)
	}
	if string(item.Key) == folder && item.Length == 0 && !item.Damaged {
		return b // an empty value that only marks its folder, as S3's tools write them
	}
	b = m.appendHref(append(b, "<D:response>"...), item.Key, item.Folder)
	b = appendPropstat(b, nil, http.StatusConflict)
	return append(b, "<D:responsedescription>no file can have this name; /_keys lists all keys</D:responsedescription></D:response>\n"...)
}

// appendResource appends a file or a folder. The properties that it has come first, because some clients read only one
// status.
func (m *multistatus) appendResource(b []byte, item *listing.Item) []byte {
	var found, missing []byte
	for _, name := range m.properties {
		switch value, ok := m.property(item, name); {
		case ok && m.namesOnly:
			found = appendProperty(found, name, "")
		case ok:
			found = appendProperty(found, name, value)
		case m.named:
			missing = appendProperty(missing, name, "")
		}
	}
	b = m.appendHref(append(b, "<D:response>"...), item.Key, item.Folder)
	if found != nil {
		b = appendPropstat(b, found, http.StatusOK)
	}
	if missing != nil {
		b = appendPropstat(b, missing, http.StatusNotFound)
	}
	return append(b, "</D:response>\n"...)
}

// property returns the value of a property as XML. A damaged key is a file of which nothing more is known. If it were
// left out or had an error status, a sync would delete the good copy at its target.
func (m *multistatus) property(item *listing.Item, name xml.Name) (value string, ok bool) {
	switch {
	case name.Space != davNamespace:
	case name.Local == "resourcetype" && item.Folder:
		return "<D:collection/>", true
	case name.Local == "resourcetype":
		return "", true
	case name.Local == "getlastmodified" && item.Folder: // it has no date, but sccache needs one
		return m.now.UTC().Format(http.TimeFormat), true
	case item.Folder || item.Damaged:
	case name.Local == "getlastmodified":
		return modTime{second: item.Date()}.format(m.now), true
	case name.Local == "getcontentlength":
		return strconv.FormatInt(item.Length, 10), true
	case name.Local == "getcontenttype":
		return escapeXML(cmp.Or(item.Type, baseMediaType(guessContentType(item.Key)))), true // a list does not see the encoding
	case name.Local == "getetag":
		return entityTag(item.Version), true
	}
	return "", false
}

func appendProperty(b []byte, name xml.Name, value string) []byte {
	switch {
	case name.Space != davNamespace:
		return fmt.Appendf(b, `<%s xmlns="%s"/>`, name.Local, escapeXML(name.Space))
	case value == "":
		return fmt.Appendf(b, "<D:%s/>", name.Local)
	}
	return fmt.Appendf(b, "<D:%s>%s</D:%[1]s>", name.Local, value)
}

func appendPropstat(b, properties []byte, status int) []byte {
	return fmt.Appendf(b, "<D:propstat><D:prop>%s</D:prop><D:status>HTTP/1.1 %d %s</D:status></D:propstat>", properties, status, http.StatusText(status))
}

// appendHref appends the path of a key or folder. It is ASCII, so any bytes are valid XML. Where a segment is empty, .
// or .., or a file ends in a slash, all slashes and dots are escaped, so that resolving the path leaves it as it is.
func (m *multistatus) appendHref(b []byte, k key.Key, isFolder bool) []byte {
	path := EscapeKey(k)
	segments := "/" + path
	if !isFolder {
		segments += "/"
	}
	if strings.Contains(segments, "//") || strings.Contains(segments, "/./") || strings.Contains(segments, "/../") {
		path = strings.ReplaceAll(strings.ReplaceAll(path, "/", "%2F"), ".", "%2E")
	}
	return fmt.Appendf(b, "<D:href>%s/%s</D:href>", m.root, path)
}

// escapeXML also replaces what XML cannot hold, with U+FFFD.
func escapeXML(text string) string {
	var b strings.Builder
	_ = xml.EscapeText(&b, []byte(text)) // a Builder never fails
	return b.String()
}
