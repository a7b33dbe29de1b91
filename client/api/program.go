package api

import "time"

// Upload is a job binary that was uploaded to be run later. It is Weir's counterpart of an entry in
// Flink's GET /jars.
type Upload struct {
	ID         string // a random prefix, "_" and the name
	Name       string // name of the uploaded file
	SHA256     []byte
	Size       int64 // bytes
	UploadedAt time.Time
	Package    string // import path of its main package
}

// Uploads lists the uploaded job binaries. It is the response to GET /uploads.
type Uploads struct {
	Uploads []UploadedBinary `json:"uploads"` // newest first
}

// UploadedBinary is the JSON form of an Upload.
type UploadedBinary struct {
	ID         string    `json:"id"`
	Name       string    `json:"name"`
	SHA256     string    `json:"sha256"` // hex
	Bytes      int64     `json:"bytes"`
	UploadedAt time.Time `json:"uploaded-at"`
	Package    string    `json:"package"` // import path of its main package
}

// ProgramRun holds the parameters for running an uploaded program.
type ProgramRun struct {
	ID       string // id of the new job; "" generates one
	Args     []string
	Settings map[string]string // Flink settings; keys that Weir jobs don't have are ignored
	Restore  Restore           // overrides Settings; if neither they nor the program have a path, it is ignored
}

// StartRequest starts a new job in place of one that has ended. The new job has the same program
// and arguments unless the request overrides them. It is the body of POST /jobs/{id}/start.
type StartRequest struct {
	// ID is the id of the new job. A client sets it to make the request safe to repeat. If it is
	// "", a random id is used.
	ID string `json:"id,omitempty"`
	// Settings override the settings of the old job.
	Settings map[string]string `json:"settings,omitempty"`
	// Restore is the snapshot to start from. Without a path, the newest snapshot of the old job is
	// used.
	Restore Restore `json:"restore,omitzero"`
	// WithoutState starts the job from the beginning.
	WithoutState bool `json:"without-state,omitempty"`
	// Upload is the id of an uploaded binary that replaces the program. If it is "", the program
	// stays the same.
	Upload string `json:"upload,omitempty"`
	// Args are the program's arguments. If they are nil, the arguments of the old job are kept.
	Args []string `json:"args,omitzero"`
	// Recovery is set if the old job is described by files in a replica, and need not be known to the
	// cluster. Upload and Restore.Path are then required.
	Recovery *RecoveryRequest `json:"recovery,omitempty"`
}

// RecoveryRequest is the part of a StartRequest that weir recover adds. The new job joins the old job's
// lineage. No job is started while that lineage runs on the cluster.
type RecoveryRequest struct {
	// Replica is the folder with the lineage's checkpoints and savepoints. If the lineage has ended on
	// this cluster, it continues from the newer of its state here and Restore.Path. Upload may be left
	// out until the error UPLOAD_NEEDED asks for it. Without Replica, an ended lineage needs Again.
	Replica string `json:"replica,omitempty"`
	// Chosen is set if the user has named Restore.Path, so that no newer state may take its place.
	Chosen bool   `json:"chosen,omitempty"`
	Folder string `json:"folder"` // the old job's checkpoint folder in the replica
	// NewestFolder is that of the lineage's newest job, whose skips apply. It may be "".
	NewestFolder string `json:"newest-folder,omitempty"`
	// Params has the values of the variables that the program reads with Env.Param.
	Params map[string]string `json:"params,omitempty"`
	// Again starts a job even if the lineage has run on this cluster, provided that it has ended.
	Again bool `json:"again,omitempty"`
}

// UpgradeTrigger returns a prefix for trigger ids. When a job is stopped with such a trigger id,
// the job whose id is next takes over from it.
func UpgradeTrigger(next string) string { return "upgrade-" + next + "-" }

// Follows is the progress of the new job in a blue/green upgrade.
type Follows struct {
	Job string `json:"job"` // id of the old job
	// Checkpoint is the newest checkpoint of the old job that the new job has loaded. It is 0 if
	// none was loaded under the current leader, and after the switch.
	Checkpoint uint64 `json:"checkpoint"`
	// Switched is true once the new job has replaced the old one. Until then it publishes nothing.
	Switched bool `json:"switched"`
}
