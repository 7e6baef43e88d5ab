package qed

import (
	"encoding/binary"
	"unicode/utf8"
)

// The events of a page (docs/reference/spec.md, section 7, Compact events).

const (
	flagHeader = 1 << iota
	flagPayload
	flagLabels
	flagTenant
	flagErased
	flagLimit
)

func (r *reader) pageEvents(value any) (events []*logEntry) {
	if _, isCompact := value.(string); !isCompact {
		return listOf(r, value, entriesMax, r.logEntry)
	}
	d := decoder{data: r.base64(value)}
	for len(d.data) > 0 && !d.failed {
		d.require(len(events) < entriesMax)
		events = append(events, d.event())
	}
	if d.failed {
		r.malformed("the compact events cannot be decoded")
	}
	return events
}

func (d *decoder) event() *logEntry {
	e := &logEntry{version: d.u64()}
	e.EventDigest, e.HyperDigest, e.Time = d.digest(), d.digest(), d.u64()
	e.IndexDigest, e.HeaderDigest, e.Kind = d.digest(), d.digest(), Kind(d.u8())
	flags := d.u8()
	d.require(flags < flagLimit)
	if flags&flagHeader != 0 {
		e.headerBytes = d.sized()
	}
	if flags&flagPayload != 0 {
		e.payload = d.sized()
	}
	if flags&flagLabels != 0 {
		count := binary.BigEndian.Uint16(d.take(2))
		d.require(e.payload != nil && count <= givenMax+derivedMax)
		e.labels = make([]string, count)
		for i := range e.labels {
			e.labels[i] = d.name()
		}
	}
	if flags&flagTenant != 0 {
		name := d.name()
		d.require(e.payload != nil && isTenantName(name))
		e.tenant = tenantFromKey(name, d.id())
	}
	if flags&flagErased != 0 {
		d.require(e.payload == nil)
		version := d.u64()
		e.erasedBy = &version
	}
	return e
}

func (d *decoder) digest() Digest { return Digest(d.take(len(Digest{}))) }

// sized returns a copy, so that an event does not retain its page.
func (d *decoder) sized() []byte {
	length := binary.BigEndian.Uint32(d.take(4))
	if d.require(int64(length) <= int64(len(d.data))); d.failed {
		return nil
	}
	return append([]byte{}, d.take(int(length))...)
}

func (d *decoder) name() string {
	name := d.sized()
	d.require(utf8.Valid(name))
	return string(name)
}
