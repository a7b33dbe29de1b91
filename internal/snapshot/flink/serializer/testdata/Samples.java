// Samples writes samples.bin, with the types and values that Flink's own test files lack. Run it in
// this folder with flink-core, flink-runtime, flink-avro, flink-table-common and flink-table-runtime
// 2.3.0 and their dependencies:
//
//     java -cp 'LIB/*' Samples.java
//
// A sample is a name, the snapshot after its length, a count, and each value after its length.

import java.io.*;
import java.math.*;
import java.nio.ByteBuffer;
import java.time.*;
import java.util.*;
import org.apache.avro.Schema;
import org.apache.avro.generic.*;
import org.apache.flink.api.common.serialization.SerializerConfigImpl;
import org.apache.flink.api.common.typeinfo.*;
import org.apache.flink.api.common.typeutils.*;
import org.apache.flink.api.common.typeutils.base.*;
import org.apache.flink.api.java.tuple.*;
import org.apache.flink.core.memory.*;
import org.apache.flink.formats.avro.typeutils.AvroSerializer;
import org.apache.flink.streaming.api.watermark.Watermark;
import org.apache.flink.streaming.runtime.streamrecord.*;
import org.apache.flink.table.api.DataTypes;
import org.apache.flink.table.data.*;
import org.apache.flink.table.runtime.typeutils.*;
import org.apache.flink.table.types.logical.*;
import org.apache.flink.table.types.logical.utils.LogicalTypeParser;
import org.apache.flink.types.*;

@SuppressWarnings({"unchecked", "rawtypes"})
public class Samples {
    public enum Tier { BASIC, GOLD }

    public record Order(long id, Tier tier, List<String> items, Map<String, Long> prices, Set<Integer> tags) {}

    public static class Animal { public String name; }

    public static class Dog extends Animal { public int tricks; }

    public static class Holder {
        public int id;
        @TypeInfo(OwnFactory.class)
        public Own own;
    }

    public static class Own {}

    public static class OwnFactory extends TypeInfoFactory<Own> {
        public TypeInformation<Own> createTypeInfo(java.lang.reflect.Type t, Map<String, TypeInformation<?>> m) {
            return new org.apache.flink.api.java.typeutils.GenericTypeInfo<>(Own.class) {
                public TypeSerializer<Own> createSerializer(org.apache.flink.api.common.serialization.SerializerConfig c) {
                    return new OwnSerializer();
                }
            };
        }
    }

    public static class OwnSerializer extends TypeSerializerSingleton<Own> {
        public boolean isImmutableType() { return true; }
        public Own createInstance() { return new Own(); }
        public Own copy(Own o) { return o; }
        public Own copy(Own o, Own reuse) { return o; }
        public int getLength() { return 1; }
        public void serialize(Own o, DataOutputView out) throws IOException { out.write(7); }
        public Own deserialize(DataInputView in) throws IOException { in.readByte(); return new Own(); }
        public Own deserialize(Own reuse, DataInputView in) throws IOException { return deserialize(in); }
        public void copy(DataInputView in, DataOutputView out) throws IOException { out.write(in, 1); }
        public TypeSerializerSnapshot<Own> snapshotConfiguration() { return new OwnSnapshot(); }
    }

    public static class OwnSnapshot extends SimpleTypeSerializerSnapshot<Own> {
        public OwnSnapshot() { super(OwnSerializer::new); }
    }

    static DataOutputStream file;

    static void blob(DataOutputSerializer b) throws IOException {
        file.writeInt(b.length());
        file.write(b.getCopyOfBuffer());
    }

    static void sample(String name, Object type, Object... values) throws IOException {
        TypeSerializer s = type instanceof TypeInformation t ? t.createSerializer(new SerializerConfigImpl()) : (TypeSerializer) type;
        DataOutputSerializer b = new DataOutputSerializer(64);
        TypeSerializerSnapshotSerializationUtil.writeSerializerSnapshot(b, s.snapshotConfiguration());
        file.writeUTF(name);
        blob(b);
        file.writeInt(values.length);
        for (Object v : values) {
            b.clear();
            s.serialize(v, b);
            blob(b);
        }
    }

    static TypeSerializer sql(String type) {
        return InternalSerializers.create(LogicalTypeParser.parse(type, Samples.class.getClassLoader()));
    }

    static StringData text(String s) { return StringData.fromString(s); }

    static DecimalData decimal(String s, int precision) {
        BigDecimal d = new BigDecimal(s);
        return DecimalData.fromBigDecimal(d, precision, d.scale());
    }

    public static void main(String[] args) throws Exception {
        file = new DataOutputStream(new FileOutputStream("samples.bin"));
        Instant instant = Instant.parse("1969-12-31T23:59:58.123456789Z");
        LocalDateTime local = LocalDateTime.parse("2024-02-29T13:14:15.000000016");
        sample("strings", Types.STRING, "", null, "zo\u00eb \u20ac\uffee \ud83d\ude00!", "\u20ac".repeat(70), "\ud83d");
        sample("numbers", Types.TUPLE(Types.BYTE, Types.SHORT, Types.INT, Types.LONG, Types.FLOAT, Types.CHAR),
                Tuple6.of((byte) -1, (short) -2, -3, Long.MIN_VALUE, -0.5f, '\u00e9'));
        sample("decimals", Types.BIG_DEC, null, BigDecimal.ZERO, BigDecimal.ONE, BigDecimal.TEN, new BigDecimal("0.10"),
                new BigDecimal("-1.28"), new BigDecimal("-123456789012345678901.5"), new BigDecimal("5e3"));
        sample("times", Types.TUPLE(Types.INSTANT, Types.SQL_TIMESTAMP, BasicTypeInfo.DATE_TYPE_INFO, Types.LOCAL_DATE,
                        Types.LOCAL_TIME, Types.LOCAL_DATE_TIME),
                Tuple6.of(instant, java.sql.Timestamp.from(instant), Date.from(instant), local.toLocalDate(), local.toLocalTime(), local),
                new Tuple6());
        sample("empty", Types.TUPLE(Types.TUPLE(), Types.VOID), Tuple2.of(Tuple0.INSTANCE, null));
        sample("array", Types.OBJECT_ARRAY(Types.LONG), (Object) new Long[] {1L, null});
        sample("row", Types.ROW(Collections.nCopies(7, Types.INT).toArray(TypeInformation[]::new)),
                Row.of(1, 2, 3, 4, 5, 6, null), Row.ofKind(RowKind.DELETE, null, 2, 3, 4, 5, null, 7));
        sample("record", TypeInformation.of(Order.class), null, new Order(1, null, null, null, null),
                new Order(2, Tier.GOLD, Arrays.asList("a", null), Collections.singletonMap("a", null), Set.of(3)));
        sample("subclass", TypeInformation.of(Animal.class), new Animal(), new Dog());
        Holder holder = new Holder();
        holder.own = new Own();
        sample("holder", TypeInformation.of(Holder.class), new Holder(), holder);
        sample("own", new ListSerializer(new OwnSerializer()), List.of(new Own()));
        sample("elements", new StreamElementSerializer(IntSerializer.INSTANCE), new StreamRecord(1), new Watermark(5));
        avro();

        TimestampData nanos = TimestampData.fromInstant(instant), millis = TimestampData.fromEpochMillis(-1);
        sample("sql scalars", sql("ROW<a BOOLEAN, b TINYINT, c SMALLINT, d INT, e BIGINT, f FLOAT, g DOUBLE, h DATE, i TIME,"
                        + " j STRING, k CHAR(8), l BYTES, m DECIMAL(18,2), n DECIMAL(19,2), o TIMESTAMP(3), p TIMESTAMP_LTZ(9)>"),
                GenericRowData.of(true, (byte) -1, (short) -2, -3, -4L, 0.5f, 1.5, 19782, 1000, text("zo\u00eb 12"), text("12345678"),
                        new byte[] {1}, decimal("-1.50", 18), decimal("-2.50", 19), millis, nanos),
                new GenericRowData(RowKind.UPDATE_AFTER, 16));
        sample("sql nested", sql("ROW<a ARRAY<SMALLINT>, b MAP<STRING, ARRAY<TIMESTAMP(9)>>, c ROW<x INT, y STRING>, d MULTISET<INT>>"),
                GenericRowData.of(new GenericArrayData(new Short[] {1, null, -3}),
                        new GenericMapData(Map.of(text("a longer key"), new GenericArrayData(new Object[] {nanos, null}))),
                        GenericRowData.of(1, text("a longer text")), new GenericMapData(Map.of(7, 2))));
        GenericRowData wide = new GenericRowData(57);
        wide.setField(55, 55);
        sample("sql wide", new RowDataSerializer(Collections.nCopies(57, new IntType()).toArray(LogicalType[]::new)), wide);
        sample("sql raw", new RowDataSerializer(new RawType(String.class, StringSerializer.INSTANCE)),
                new GenericRowData(1), GenericRowData.of(RawValueData.fromObject("a")));
        sample("sql parts", new org.apache.flink.api.java.typeutils.runtime.TupleSerializer(Tuple8.class, new TypeSerializer[] {
                    sql("STRING"), sql("DECIMAL(18,2)"), sql("DECIMAL(19,2)"), sql("TIMESTAMP(3)"), sql("TIMESTAMP(4)"),
                    sql("MAP<INT, INT>"), new RawValueDataSerializer(StringSerializer.INSTANCE), ExternalSerializer.of(DataTypes.STRING())}),
                Tuple8.of(text("a"), decimal("1.50", 18), decimal("2.50", 19), millis, nanos, new GenericMapData(Map.of(1, 2)),
                        RawValueData.fromObject("b"), "c"));
        sample("sql sorted", new SortedMapSerializer(Collections.reverseOrder(), LongSerializer.INSTANCE,
                        new LinkedListSerializer(IntSerializer.INSTANCE)),
                new TreeMap(Map.of(1L, new LinkedList(Arrays.asList(2, null)))));
        file.close();
    }

    static void avro() throws IOException {
        Schema schema = new Schema.Parser().parse("""
            {"type": "record", "name": "Node", "namespace": "shop", "fields": [
              {"name": "tier", "type": {"type": "enum", "name": "Tier", "symbols": ["BASIC", "GOLD"]}},
              {"name": "tiers", "type": {"type": "map", "values": {"type": "array", "items": "Tier"}}},
              {"name": "any", "type": ["int", "null", "string", {"type": "fixed", "name": "other.Pair", "size": 2}]},
              {"name": "next", "type": ["null", "shop.Node"]}]}""");
        Object gold = new GenericData.EnumSymbol(schema.getField("tier").schema(), "GOLD");
        Object pair = new GenericData.Fixed(schema.getField("any").schema().getTypes().get(3), new byte[] {1, 2});
        sample("avro", new AvroSerializer(GenericRecord.class, schema),
                record(schema, gold, Map.of("zo\u00eb", List.of(gold, gold)), pair, record(schema, gold, Map.of(), null, null)));
        schema = new Schema.Parser().parse("""
            {"type": "record", "name": "Logical", "fields": [
              {"name": "a", "type": {"type": "int", "logicalType": "date"}},
              {"name": "b", "type": {"type": "int", "logicalType": "time-millis"}},
              {"name": "c", "type": {"type": "long", "logicalType": "time-micros"}},
              {"name": "d", "type": ["null", {"type": "long", "logicalType": "timestamp-millis"}]},
              {"name": "e", "type": {"type": "long", "logicalType": "local-timestamp-micros"}},
              {"name": "f", "type": {"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}},
              {"name": "g", "type": {"type": "fixed", "name": "G", "size": 2, "logicalType": "decimal", "precision": 4, "scale": 1}},
              {"name": "h", "type": {"type": "string", "logicalType": "uuid"}},
              {"name": "i", "type": {"type": "double", "logicalType": "unknown"}}]}""");
        sample("avro logical", new AvroSerializer(GenericRecord.class, schema),
                record(schema, 19782, 1000, 1L, -1L, 1L, ByteBuffer.wrap(new byte[] {-1}),
                        new GenericData.Fixed(schema.getField("g").schema(), new byte[] {1, 0}), new UUID(1, 2).toString(), 1.5));
    }

    static GenericRecord record(Schema schema, Object... values) {
        GenericRecord r = new GenericData.Record(schema);
        for (int i = 0; i < values.length; i++) {
            r.put(i, values[i]);
        }
        return r;
    }
}
