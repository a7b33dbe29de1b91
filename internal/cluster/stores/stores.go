// Package stores registers the object stores that the program links, with the settings of the
// cluster. Every program links S3 and HDFS; the packages in stores add themselves when they are
// imported. A process has one set of these settings: JobManagers are started with them, and send
// them to workers (config.StoreSettings).
package stores

import (
	"fmt"

	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/objstore/hdfs"
	"github.com/weirstream/weir/statebackend/objstore/s3"
)

// Opener opens the store at a location.
type Opener = func(location string) (objstore.Store, error)

// linked has the stores that a program has imported, by scheme. Only init functions write to it.
var linked = map[string]func(*config.Effective) Opener{}

// Link registers a store with the default settings, and adds it to those that Use registers again.
// The store's package calls it from init. configure must not fail or send requests, because many
// programs call it without using the store.
func Link(scheme string, configure func(*config.Effective) Opener) {
	linked[scheme] = configure
	defaults, err := config.Resolve()
	if err != nil {
		panic(fmt.Sprintf("weir: BUG: the default settings are invalid: %v", err))
	}
	objstore.Register(scheme, configure(defaults))
}

// Use registers the object stores with these settings. It ignores settings that are not about stores. Stores
// that are already open keep their settings.
func Use(settings map[string]string) error {
	openers, err := Openers(settings)
	for scheme, open := range openers {
		objstore.Register(scheme, open)
	}
	return err
}

// Openers returns the object stores with these settings, by scheme, without registering them.
func Openers(settings map[string]string) (map[string]Opener, error) {
	l := config.Layer{Origin: "cluster", Values: map[string]string{}}
	for _, s := range config.StoreSettings(settings) {
		l.Values[s.Key] = s.Value
	}
	e, err := config.Resolve(l)
	if err != nil {
		return nil, fmt.Errorf("settings of object stores: %w", err)
	}
	encryption, key := e.Get(config.S3Encryption), e.Get(config.S3KMSKey)
	if key != "" && encryption != "sse-kms" {
		return nil, fmt.Errorf("s3.sse.kms.key-id would not be used, because s3.sse.type is %s: set s3.sse.type=sse-kms", encryption)
	}
	openers := map[string]Opener{}
	openers["s3"] = s3.New(s3.Options{
		Endpoint: e.Get(config.S3Endpoint), Region: e.Get(config.S3Region), VirtualHosts: e.Get(config.S3PathStyle) == "false",
		EntropyKey: e.Get(config.S3EntropyKey), EntropyDigits: e.Get(config.S3EntropyLength), SignPayloads: e.Get(config.S3Signing) == "true",
		Encryption: encryption, KMSKey: key,
	}).Open
	openers["hdfs"] = hdfs.New(hdfs.Options{Keytab: e.Get(config.KerberosKeytab), Principal: e.Get(config.KerberosPrincipal)}).Open
	for scheme, configure := range linked {
		openers[scheme] = configure(e)
	}
	return openers, nil
}
