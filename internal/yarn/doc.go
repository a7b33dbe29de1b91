// Package yarn runs a cluster as a service of Hadoop YARN. The ApplicationMaster is Hadoop's own, and all requests go to the
// REST API of the ResourceManager. Only the weir command links this package.
//
// The cluster NAME of a user is the service weir-NAME, and the private folder weir-yarn/NAME in the user's home folder in HDFS. The
// folder has the files for containers, and the storage folder with the records. So containers keep nothing and listen on any
// free port: TaskManagers and clients find the leader in the records. The records outlive the service.
//
// Read cluster.go, then yarnfile.go (what YARN starts) and scaler.go (how many TaskManagers). The package starts no goroutines.
//
// This package is not for import.
package yarn
