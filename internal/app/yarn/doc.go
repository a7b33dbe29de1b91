// Package yarn runs a cluster as a Hadoop YARN service. It uses Hadoop's own ApplicationMaster, and
// sends all requests to the REST API of the ResourceManager. Only the weir command links this
// package.
//
// A user's cluster NAME consists of the service weir-NAME and the private folder weir-yarn/NAME in
// the user's HDFS home folder. That folder holds the files for the containers, and the storage
// folder with the HA metadata, which outlives the service. Containers therefore keep no durable
// state and can listen on any free port: TaskManagers and clients look up the leader in the HA
// metadata.
//
// Read cluster.go, then spec.go and yarnfile.go (the containers) and scaler.go (the number of
// TaskManagers). The package starts no goroutines.
package yarn
