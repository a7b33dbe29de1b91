// Package restoreguard notices when the records in the high-availability store are not those that the cluster has
// left: another cluster uses the same name in the same etcd, or etcd was restored from a backup. A leader that went on
// from such records would run jobs whose binaries it does not have, start from checkpoints that are deleted, or commit
// again what was committed.
//
// It remembers how far the records had come in a file, the mark, outside of that store: beside the binaries in
// high-availability.storageDir, which all JobManagers of a cluster share.
//
//	mark-{cluster id}.json   {"version":1,"incarnation":"…","epoch":7,"revision":120,"changed":118,"refused":""}
//
//	incarnation, epoch  of the cluster record that the last leader has written; epoch 0: it was about to
//	revision            of the store
//	changed             revision of the last change of the records. A store that was restored may have a higher
//	                    revision than before; the changes since the backup are missing all the same
//	refused             why no JobManager may lead any more
//	records             "storage": they are in high-availability.storageDir. Missing: in etcd
//
// Records in the storage folder are restored together with that mark. So each JobManager keeps a copy in its data folder, also a standby.
//
// Unknown fields of a newer version are dropped; a higher version is refused. The file is replaced as a whole. To go on
// with the records as they are, an operator renames it to mark-{cluster id}.json.forgotten: the cluster gets a new
// incarnation. In an object store, where nothing is replaced, the marks are objects mark-{cluster id}/{number}.json of
// which the highest counts, and an object mark-{cluster id}/forgotten puts them aside.
//
// The mark is no fence: a leader that was replaced may write it late; lower numbers are not taken over. It can't notice
// a store that went back, while no JobManager lived, by less than what changes between two notes.
//
// No goroutines. Any goroutine may use a File.
//
// Read restoreguard.go, then place.go.
//
// This package is not for import.
package restoreguard
