package jobbinary

import (
	"bytes"
	"debug/buildinfo"
	"debug/elf"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"

	"github.com/weirstream/weir/internal/base/exit"
)

// module is the path of Weir's module, which every job binary links.
const module = "github.com/weirstream/weir"

// machines maps ELF machines to GOARCH.
var machines = map[elf.Machine]string{
	elf.EM_X86_64: "amd64", elf.EM_AARCH64: "arm64", elf.EM_386: "386", elf.EM_ARM: "arm", elf.EM_RISCV: "riscv64",
	elf.EM_PPC64: "ppc64le", elf.EM_S390: "s390x", elf.EM_LOONGARCH: "loong64", elf.EM_MIPS: "mips",
}

// foreignHeads lists the magic numbers of files that users often pass instead of a job binary.
var foreignHeads = []struct{ head, is string }{
	{"#!", "is a script, not a Linux program"}, {"MZ", "is a Windows program, not a Linux one"},
	{"\xcf\xfa\xed\xfe", "is a macOS program, not a Linux one"},
	{"\xca\xfe\xba\xbe", "is a Java class or a macOS program, not a Linux one"},
	{"PK\x03\x04", "is a zip or jar file, not a Linux program"},
	{"!<arch>", "is not a program: it is not package main"}, {"\x1f\x8b", "is a gzip file, not a Linux program"},
}

// checkBinary returns an error if the file can't be run as a job binary for arch. It does not run the file. An
// empty arch means any.
func checkBinary(path, arch string) error {
	f, err := os.Open(path)
	if err != nil {
		return badBinary(path, "can't be read: "+err.Error())
	}
	defer f.Close()
	if _, err := Check(f, path, arch); err != nil {
		return err
	}
	if st, err := f.Stat(); err == nil && st.Mode()&0o111 == 0 {
		return badBinary(path, "is not executable", "chmod +x "+exit.Quote(path))
	}
	return nil
}

// Check returns the import path of the main package of a job binary, or an error if f is not a job
// binary for arch. An empty arch matches any. Check does not run the binary. name identifies the
// file in errors.
func Check(f io.ReaderAt, name, arch string) (pkg string, err error) {
	const how = "build the job with GOOS=linux, or give the folder of its package in place of a file"
	head := make([]byte, 512)
	n, _ := f.ReadAt(head, 0) // n is smaller for a short file
	head = head[:n]
	if n == 0 {
		return "", badBinary(name, "is empty", how)
	}
	for _, h := range foreignHeads {
		if bytes.HasPrefix(head, []byte(h.head)) {
			return "", badBinary(name, h.is, how)
		}
	}
	if !bytes.HasPrefix(head, []byte(elf.ELFMAG)) {
		if bytes.IndexByte(head, 0) < 0 {
			return "", badBinary(name, "is a text file, not a Linux program", how)
		}
		return "", badBinary(name, "is not a Linux program", how)
	}
	e, err := elf.NewFile(f)
	if err != nil {
		return "", badBinary(name, "is a damaged Linux program: "+err.Error(), how)
	}
	if e.Type != elf.ET_EXEC && e.Type != elf.ET_DYN {
		return "", badBinary(name, "is an object file, not a program", how)
	}
	if is := machines[e.Machine]; arch != "" && is != arch {
		if is == "" {
			is = e.Machine.String()
		}
		return "", badBinary(name, fmt.Sprintf("is built for %s, the cluster's machines are %s", is, arch),
			"build it with GOOS=linux GOARCH="+arch)
	}
	info, err := buildinfo.Read(f)
	if err != nil {
		return "", badBinary(name, "is not a Weir job: it is not a Go program", how)
	}
	if info.Path == module+"/cmd/weir" {
		return "", badBinary(name, "is the weir command, not a Weir job",
			"give a program whose main ends in weir.Main(build)")
	}
	if info.Main.Path != module && !slices.ContainsFunc(info.Deps, func(m *debug.Module) bool { return m.Path == module }) {
		return "", badBinary(name, "is not a Weir job: it does not use "+module)
	}
	return info.Path, nil
}
