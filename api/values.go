package api

import "time"

// Value is the value of a lock. It has either Value or Base64.
type Value struct {
	Name      string    `json:"name"`
	Value     *string   `json:"value,omitzero"`        // if it is valid UTF-8
	Base64    []byte    `json:"value_base64,omitzero"` // if it is not
	Version   uint64    `json:"version"`               // rises with each write in the group, and never comes back
	Size      int       `json:"size"`                  // in bytes
	WrittenAt time.Time `json:"written_at"`
	Holders   []Holder  `json:"holders"` // of the lock
	// Flags is the opaque number that Consul's API stores with a key, or "" for 0. It is a decimal string because it
	// can exceed 2^53.
	Flags string `json:"flags,omitzero"`
	// Ephemeral reports that the value is deleted when the current grant ends. Only Consul sessions write such values.
	Ephemeral bool `json:"ephemeral,omitzero"`
}

// Data returns the bytes of the value.
func (v *Value) Data() []byte {
	if v.Value != nil {
		return []byte(*v.Value)
	}
	return v.Base64
}

// ValueInfo describes the value of a lock, without its content. It is part of [Lock], [Past] and
// [ChangeEvent].
type ValueInfo struct {
	Version uint64 `json:"value_version"`
	Size    int    `json:"value_size"` // in bytes
}

// ValueList is a page of values. Next is the parameter after for the next page, or null on the last page.
type ValueList struct {
	Values []Value `json:"values"`
	Next   *string `json:"next"`
}

// ValueStored is the answer to a write.
type ValueStored struct {
	Name    string `json:"name"`
	State   string `json:"state"` // stored
	Version uint64 `json:"version"`
	Size    int    `json:"size"`
}

// ValueDeleted is the answer to a deletion.
type ValueDeleted struct {
	Name  string `json:"name"`
	State string `json:"state"` // deleted
	// Version is set if the request had a token. The next conditional write under that grant must name it.
	Version uint64 `json:"version,omitzero"`
}
