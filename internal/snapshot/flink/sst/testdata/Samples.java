// Samples writes small RocksDB databases into a zip file. With the frocksdbjni jar of a Flink release:
//
//	java -cp frocksdbjni-6.20.3-ververica-2.0.jar Samples.java 6 rocksdb-6.20.zip  # Flink 1.15 to 1.20
//	java -cp frocksdbjni-8.10.0-ververica-1.0.jar Samples.java 8 rocksdb-8.10.zip  # Flink 2
//
// Each folder has the tables and the MANIFEST of a checkpoint, and in want.txt the lines
// "FAMILY KEY VALUE" of what RocksDB itself reads.

import java.nio.file.*;
import java.util.*;
import java.util.zip.*;
import org.rocksdb.*;

public class Samples {
    interface Step { void run(Database d) throws Exception; }

    static ZipOutputStream zip;
    static Path scratch;

    static byte[] key(int i) { return String.format("key%04d", i).getBytes(); }

    static class Database {
        final BlockBasedTableConfig table = new BlockBasedTableConfig().setBlockSize(256);
        final ColumnFamilyOptions options =
            new ColumnFamilyOptions().setMergeOperatorName("stringappendtest").setDisableAutoCompactions(true);
        final List<ColumnFamilyHandle> families = new ArrayList<>();
        final Random random = new Random(1);
        RocksDB db;
        int count;

        ColumnFamilyHandle family(String name) throws Exception {
            families.add(db.createColumnFamily(new ColumnFamilyDescriptor(name.getBytes(), options)));
            return families.get(families.size() - 1);
        }

        byte[] value() { return ("value-value-" + count++).getBytes(); }

        void flush(ColumnFamilyHandle f) throws Exception { db.flush(new FlushOptions().setWaitForFlush(true), f); }

        // mix writes a table with all kinds of entries.
        void mix(ColumnFamilyHandle f, int n) throws Exception {
            for (int i = 0; i < n; i++) {
                int k = random.nextInt(150), kind = random.nextInt(100);
                if (kind < 35) db.put(f, key(k), kind < 2 ? new byte[0] : value());
                else if (kind < 85) db.merge(f, key(k), kind > 82 ? new byte[0] : value());
                else if (kind < 97) db.delete(f, key(k));
                else db.deleteRange(f, key(k), key(k + 1 + random.nextInt(10)));
            }
            flush(f);
        }

        void ingest(ColumnFamilyHandle f, int from, boolean writeSeqno) throws Exception {
            String path = scratch.resolve("external" + count + ".sst").toString();
            try (var w = new SstFileWriter(new EnvOptions(), new Options())) {
                w.open(path);
                for (int k = from; k < from + 30; k += 3) {
                    w.put(key(k), value());
                    w.merge(key(k + 1), value());
                    w.delete(key(k + 2));
                }
                w.finish();
            }
            db.ingestExternalFile(f, List.of(path), new IngestExternalFileOptions().setWriteGlobalSeqno(writeSeqno));
        }

        void compact(ColumnFamilyHandle f, List<String> files, int level, int size) throws Exception {
            db.compactFiles(new CompactionOptions().setOutputFileSizeLimit(size), f, files, level, 0, null);
        }

        List<String> files(ColumnFamilyHandle f, int level) {
            var names = new ArrayList<String>();
            db.getColumnFamilyMetaData(f).levels().get(level).files().forEach(m -> names.add(m.fileName()));
            return names;
        }
    }

    static Database open(String name, Step configure) throws Exception {
        var d = new Database();
        configure.run(d);
        d.options.setTableFormatConfig(d.table);
        d.db = RocksDB.open(new Options().setCreateIfMissing(true), scratch.resolve(name).toString());
        return d;
    }

    static void sample(String name, Step configure, Step write) throws Exception {
        var d = open(name, configure);
        write.run(d);
        Path checkpoint = scratch.resolve(name + "-checkpoint");
        Checkpoint.create(d.db).createCheckpoint(checkpoint.toString());
        for (Path p : Files.list(checkpoint).sorted().toArray(Path[]::new)) {
            if (p.getFileName().toString().matches(".*\\.sst|MANIFEST.*")) {
                zip.putNextEntry(new ZipEntry(name + "/" + p.getFileName()));
                Files.copy(p, zip);
            }
        }
        zip.putNextEntry(new ZipEntry(name + "/want.txt"));
        for (var f : d.families) {
            try (var it = d.db.newIterator(f)) {
                for (it.seekToFirst(); it.isValid(); it.next()) {
                    zip.write((new String(f.getName()) + " " + new String(it.key()) + " " + new String(it.value()) + "\n").getBytes());
                }
            }
        }
        d.db.close();
    }

    static void format(String name, Step configure) throws Exception {
        sample(name, configure, d -> d.mix(d.family("a"), 100));
    }

    public static void main(String[] args) throws Exception {
        RocksDB.loadLibrary();
        scratch = Files.createTempDirectory("samples");
        zip = new ZipOutputStream(Files.newOutputStream(Path.of(args[1])));
        histories();
        for (var c : List.of("NO", "LZ4", "LZ4HC", "ZSTD", "ZLIB", "BZLIB2")) {
            format(c.toLowerCase() + "-compression", d -> d.options.setCompressionType(CompressionType.valueOf(c + "_COMPRESSION")));
        }
        for (var c : List.of(ChecksumType.kNoChecksum, ChecksumType.kxxHash, ChecksumType.kxxHash64)) {
            format(c.name().substring(1).toLowerCase(), d -> d.table.setChecksumType(c));
        }
        for (int version : args[0].equals("6") ? new int[] {2, 3} : new int[] {4, 6}) {
            format("version" + version, d -> d.table.setFormatVersion(version).setIndexBlockRestartInterval(3));
        }
        format("first-keys", d -> d.table.setIndexType(IndexType.kBinarySearchWithFirstKey).setIndexBlockRestartInterval(3));
        format("hash-index", d -> d.table.setDataBlockIndexType(DataBlockIndexType.kDataBlockBinaryAndHash).setBlockRestartInterval(2));
        format("partitioned", d -> d.table.setIndexType(IndexType.kTwoLevelIndexSearch).setBlockSize(64).setMetadataBlockSize(64)
            .setIndexBlockRestartInterval(2).setPartitionFilters(true).setFilterPolicy(new BloomFilter()));
        sample("comparator", d -> d.options.setComparator(BuiltinComparator.REVERSE_BYTEWISE_COMPARATOR),
            d -> d.db.put(d.family("a"), key(1), d.value()));
        sample("operator", d -> d.options.setMergeOperatorName("max"), d -> d.db.merge(d.family("a"), key(1), d.value()));
        if (args[0].equals("8")) {
            // The jar of RocksDB 6 lacks these methods.
            format("blobs", d -> ColumnFamilyOptions.class.getMethod("setEnableBlobFiles", boolean.class).invoke(d.options, true));
            sample("imported", d -> {}, Samples::importTwo);
        }
        zip.close();
    }

    static void histories() throws Exception {
        sample("mixed", d -> d.table.setBlockRestartInterval(3), d -> {
            ColumnFamilyHandle a = d.family("a"), b = d.family("b"), dropped = d.family("dropped");
            d.mix(dropped, 10);
            d.db.dropColumnFamily(d.families.remove(2));
            d.db.put(b, key(900), d.value());
            d.db.put(b, key(901), d.value());
            d.mix(b, 30);
            d.db.singleDelete(b, key(900));
            d.mix(a, 200);
            d.db.compactRange(a);
            d.mix(a, 100);
            d.db.getSnapshot(); // keeps several entries of a key in one table
            d.mix(a, 100);
            d.compact(a, d.files(a, 0), 1, 1000);
            d.mix(a, 60);
            d.mix(a, 60);
            d.db.deleteRange(a, key(140), key(999)); // a table without keys, as after a rescale
        });
        sample("ingested", d -> {}, d -> {
            var a = d.family("a");
            d.mix(a, 100);
            d.ingest(a, 10, false);
            d.ingest(a, 30, true);
            d.ingest(a, 500, false);
            d.mix(a, 40);
            d.ingest(d.family("b"), 0, false);
        });
        // A range deletion is split among tables. One in the middle is then compacted into the last
        // level, where its keys get the sequence number zero.
        sample("split-deletion", d -> d.options.setCompressionType(CompressionType.NO_COMPRESSION), d -> {
            var a = d.family("a");
            for (int k : new int[] {0, 50, 99}) {
                d.db.put(a, key(k), d.value());
                d.flush(a);
                d.compact(a, d.files(a, 0), 6, 1);
            }
            d.db.deleteRange(a, key(0), key(100));
            for (int k = 1; k < 99; k++) d.db.put(a, key(k), d.value());
            d.flush(a);
            d.compact(a, d.files(a, 0), 5, 600);
            d.db.compactRange(a, key(50), key(51));
        });
    }

    // importTwo joins parts of two databases, as Flink does when it scales down with
    // state.backend.rocksdb.use-ingest-db-restore-mode.
    static void importTwo(Database target) throws Exception {
        var parts = new ArrayList<Object>();
        for (int i = 0; i < 2; i++) {
            var d = open("part" + i, unused -> {});
            var a = d.family("a");
            for (int k = 0; k < 60 - 30 * i; k++) d.db.merge(a, key(100 * i + k % 20), d.value());
            d.flush(a);
            d.db.deleteRange(a, key(100 * i + 5), key(100 * i + 10));
            d.db.merge(a, key(100 * i + 7), d.value());
            parts.add(Checkpoint.class.getMethod("exportColumnFamily", ColumnFamilyHandle.class, String.class)
                .invoke(Checkpoint.create(d.db), a, scratch.resolve("export" + i).toString()));
            d.db.close();
        }
        target.mix(target.family("first"), 10);
        var options = Class.forName("org.rocksdb.ImportColumnFamilyOptions");
        var a = (ColumnFamilyHandle) RocksDB.class.getMethod("createColumnFamilyWithImport", ColumnFamilyDescriptor.class, options, List.class)
            .invoke(target.db, new ColumnFamilyDescriptor("a".getBytes(), target.options), options.getConstructor().newInstance(), parts);
        target.families.add(a);
        target.mix(a, 30);
    }
}
