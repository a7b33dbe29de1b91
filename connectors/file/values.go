package file

// valueConfig has the options of a sink that decide how the values of a row are written.
type valueConfig struct {
	comma rune // separator of CSV
}
