package api

import "time"

// PoisonRecord is the record that a job fails at.
type PoisonRecord struct {
	// ID identifies Source. It is the same for the same record in every job, and "" without Source.
	ID       string    `json:"id,omitempty"`
	Kind     string    `json:"kind"` // error, panic, decode, exit, out-of-memory or hang
	Operator string    `json:"operator"`
	Subtask  int       `json:"subtask"`
	FoundAt  time.Time `json:"found-at"`
	Restarts int       `json:"restarts"` // of the job, until the record was found

	// Key and Value are users' data, and only given to those who may operate the job.
	Key   string `json:"key,omitempty"`
	Value string `json:"value,omitempty"` // the beginning of the record that the subtask got, as JSON

	// Source is the source record that led to the failure. If it is nil, Untraced says why, and the
	// record can't be skipped.
	Source   *SourceRecord `json:"source,omitempty"`
	Untraced string        `json:"untraced,omitempty"`
	// NotSkipped says why the record is not skipped automatically although the job has asked for
	// that, and is "" otherwise. It is nil if an earlier release has named the record.
	NotSkipped *string `json:"not-skipped,omitempty"`
	// Warning says what a skip does besides dropping the record, if anything. Lists of skipped records
	// do not have it.
	Warning string `json:"warning,omitempty"`
	// Stateful is set if the operator, or one upstream of it, has keyed state. The cause may then be
	// what an earlier record has left there.
	Stateful bool `json:"stateful,omitempty"`
	// Advice has the ways out of the failure. Those that contain a key are only given with Key. It
	// is a pointer so that a PoisonRecord is comparable.
	Advice *[]Hint `json:"advice,omitempty"`
}

// SourceRecord is a record of a source, before it is decoded.
type SourceRecord struct {
	UID      string `json:"uid"`      // of the source
	Position string `json:"position"` // the next four fields as text; see operator.Position
	Split    string `json:"split"`
	Unit     string `json:"unit,omitempty"`
	Offset   int64  `json:"offset"`
	Line     int64  `json:"line,omitempty"`
	Size     int64  `json:"size"` // in bytes
	// Content has the record's bytes, or the first ones if it is shorter than Size. It is only given
	// to those who may operate the job.
	Content []byte `json:"content,omitempty"`
	// InFlightTo is set if the record is one that an unaligned checkpoint has stored between two
	// operators. It is the uid of the operator that gets it, and UID is that of the one that has emitted
	// it. Content is then the record as JSON. A skip drops it only there.
	InFlightTo string `json:"in-flight-to,omitempty"`
}

// SkipRequest is the body of POST /jobs/{id}/skips.
type SkipRequest struct {
	// ID is the PoisonRecord.ID that the client has seen. The request is refused if the job now fails
	// at another record, and changes nothing if the record is already skipped.
	ID     string `json:"id"`
	Reason string `json:"reason,omitempty"`
}

// SkippedRecord is a record that a job has skipped, or will skip when it reads it.
type SkippedRecord struct {
	PoisonRecord
	Job       string    `json:"job"` // the job that failed at it
	SkippedAt time.Time `json:"skipped-at"`
	By        string    `json:"by,omitempty"` // who has asked for it; "" if Automatic
	Automatic bool      `json:"automatic,omitempty"`
	Reason    string    `json:"reason,omitempty"`
	// Stored is set once a source has stored the record, which it does before it drops it. Until
	// then no job has dropped the record, and only the beginning of its content is known.
	Stored bool `json:"stored"`
}

// SkippedRecords is the response to GET /jobs/{id}/skips.
type SkippedRecords struct {
	Records []SkippedRecord `json:"records"` // oldest first, without Key, Value and Content
}
