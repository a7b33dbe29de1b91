// Samples prints what Flink's KryoSerializer writes for the JDK's types. With the jars of a Flink
// release, flink-streaming-java among them, in the folder LIB:
//
//	java -Dfile.encoding=UTF-8 --add-opens java.base/java.util=ALL-UNNAMED --add-opens java.base/java.time=ALL-UNNAMED \
//	    --add-opens java.base/java.lang=ALL-UNNAMED --add-opens java.base/java.text=ALL-UNNAMED \
//	    -cp 'LIB/*' Samples.java >flink-1.20.txt
//
// A line is "snapshot NAME BASE64", or "value NAME BASE64" for the snapshot before it. The output
// is the same with and without Flink's Scala API on the class path.

import com.esotericsoftware.kryo.*;
import com.esotericsoftware.kryo.io.*;
import java.math.*;
import java.time.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.Consumer;
import org.apache.flink.api.common.serialization.SerializerConfigImpl;
import org.apache.flink.api.java.typeutils.runtime.kryo.KryoSerializer;
import org.apache.flink.core.memory.DataOutputSerializer;

public class Samples {
    public static class Order { public long id = 7; }

    public static class ByLength implements Comparator<String> {
        public int compare(String a, String b) { return a.length() - b.length(); }
    }

    // Own writes what would pass for an empty collection.
    public static class Own extends Serializer<Object> {
        public void write(Kryo kryo, Output out, Object value) { out.writeByte(0); }

        public Object read(Kryo kryo, Input in, Class type) { throw new UnsupportedOperationException(); }
    }

    static KryoSerializer<Object> serializer;

    @SuppressWarnings("unchecked")
    static void snapshot(String name, Class<?> type, Consumer<SerializerConfigImpl> configure) throws Exception {
        var config = new SerializerConfigImpl();
        configure.accept(config);
        serializer = new KryoSerializer<>((Class<Object>) type, config);
        var out = new DataOutputSerializer(64);
        out.writeInt(serializer.snapshotConfiguration().getCurrentVersion());
        serializer.snapshotConfiguration().writeSnapshot(out);
        print("snapshot", name, out);
    }

    static void value(String name, Object value) throws Exception {
        var out = new DataOutputSerializer(64);
        serializer.serialize(value, out);
        print("value", name, out);
    }

    static void print(String kind, String name, DataOutputSerializer out) {
        System.out.println(kind + " " + name + " " + Base64.getEncoder().encodeToString(out.getCopyOfBuffer()));
    }

    static ArrayList<Object> list(Object... elements) { return new ArrayList<>(Arrays.asList(elements)); }

    static <M extends Map<String, Object>> M fill(M map) {
        map.put("a", 1L);
        map.put("b", list("a"));
        return map;
    }

    static <C extends Collection<String>> C fill(C collection) {
        collection.add("a");
        collection.add("b");
        return collection;
    }

    public static void main(String[] args) throws Exception {
        snapshot("plain", Object.class, c -> {});
        scalars();
        collections();
        times();
        var cycle = list();
        cycle.add(cycle);
        value("cycle", cycle);
        value("user", list("a", new Order()));
        value("comparator", fill(new TreeSet<>(new ByLength())));
        value("enum", DayOfWeek.MONDAY);
        value("bitset", new BitSet());
        value("surrogate", "a\ud800");
        value("centuries", Duration.ofDays(200_000));

        snapshot("registered", List.class, c -> {
            for (var type : List.of(String.class, UUID.class, HashSet.class, Long.class, Order.class, ArrayList.class, LocalDate.class)) {
                c.registerKryoType(type);
            }
            c.registerTypeWithKryoSerializer(LinkedList.class, Own.class);
        });
        value("numbers", list(fill(new HashSet<String>()), new UUID(1, 2), 3L, LocalDate.of(2024, 2, 29)));
        value("user", list(new Order()));
        value("serializer", fill(new LinkedList<String>()));

        snapshot("replaced", Object.class, c -> {
            c.registerTypeWithKryoSerializer(UUID.class, Own.class);
            c.registerTypeWithKryoSerializer(String.class, Own.class);
            c.addDefaultKryoSerializer(HashMap.class, Own.class);
            c.addDefaultKryoSerializer(Collections.unmodifiableCollection(list()).getClass(), Own.class);
        });
        value("list", list(1));
        value("uuid", new UUID(1, 2));
        value("strings", new String[] {"a"});
        value("subclass", new LinkedHashMap<>());
        value("unmodifiable", Collections.unmodifiableList(list()));

        snapshot("interface", Object.class, c -> c.addDefaultKryoSerializer(Collection.class, Own.class));
        value("long", 1L);
        value("list", list(1));

        snapshot("user", Order.class, c -> {});
        value("null", null);
        value("order", new Order());
    }

    static void scalars() throws Exception {
        value("null", null);
        value("boxed", list(true, (byte) -2, 'é', (short) -300, Integer.MIN_VALUE, Long.MIN_VALUE, Long.MAX_VALUE, 1.5f, -0.1));
        value("strings", list("", "a", "ab", "x".repeat(40), "y".repeat(70), "é€\0😀", new StringBuilder("sb"), new StringBuffer("sf")));
        value("integers", list(BigInteger.ZERO, BigInteger.valueOf(-129), BigInteger.TWO.pow(70)));
        value("decimals", list(BigDecimal.ZERO, BigDecimal.ONE, new BigDecimal("-12.50"), new BigDecimal("1E+3"),
            new BigDecimal("1234567890.12"), new BigDecimal("-123456789012345678901234.5")));
        value("uuid", UUID.fromString("f81d4fae-7dec-11d0-a765-00a0c91e6bf6"));
        value("names", list(Currency.getInstance("EUR"), new java.net.URI("urn:a")));
        value("optional", list(Optional.of("a"), Optional.empty(), Optional.of(list(1))));
        value("primitives", list(new byte[] {1, -1}, new boolean[] {true, false}, new char[] {'a', '€'}, new short[] {-2, 300},
            new int[] {-1, 1 << 30}, new long[] {-1, 1L << 40}, new float[] {0.5f}, new double[] {0.1}, new int[0]));
        value("arrays", list(new String[] {"a", null, "a"}, new Long[] {1L, null}, new Object[] {1, "a", null},
            new int[][] {{1}, null}, new byte[][] {{1}}, new BigDecimal[] {BigDecimal.TEN}, new BigInteger[] {BigInteger.TEN}));
    }

    static void collections() throws Exception {
        value("lists", list(fill(new LinkedList<String>()), fill(new ArrayDeque<String>()), fill(new Vector<String>()),
            fill(new Stack<String>()), fill(new CopyOnWriteArrayList<String>()), fill(new ConcurrentLinkedQueue<String>()),
            fill(new PriorityQueue<String>()), Arrays.asList("a", "b"), Arrays.<Object>asList("a", "b"), List.of("a", "b"),
            List.of("a", "b", "c").subList(0, 2), Collections.unmodifiableList(list("a", "b")),
            Collections.unmodifiableList(fill(new LinkedList<String>())), Collections.unmodifiableCollection(list("a", "b"))));
        value("sets", list(fill(new HashSet<String>()), fill(new LinkedHashSet<String>()), fill(new TreeSet<String>()),
            Collections.unmodifiableSet(fill(new TreeSet<String>()))));
        value("maps", list(fill(new HashMap<String, Object>()), fill(new LinkedHashMap<String, Object>()),
            fill(new TreeMap<String, Object>()), fill(new ConcurrentHashMap<String, Object>()),
            Collections.unmodifiableMap(fill(new TreeMap<String, Object>()))));
        value("reversed", list(fill(new TreeSet<String>(Comparator.reverseOrder())),
            fill(new TreeMap<String, Object>(Comparator.reverseOrder())), fill(new PriorityQueue<String>(Comparator.reverseOrder()))));
        value("empty", list(list(), Collections.emptyList(), List.of(), Arrays.asList(), new PriorityQueue<>(),
            new TreeSet<>(), Collections.emptySet(), Set.of(), new TreeMap<>(), Collections.emptyMap(), Map.of(), new Hashtable<>()));
        value("single", list(Collections.singletonList(1), Collections.singleton(1), Set.of(1),
            Collections.singletonMap(1, null), Map.of(1, 2), new Hashtable<>(Map.of(1, 2))));
        value("nulls", list(list(null, null), list(1, null), list("a", null, "a"), list(1, null, "a"),
            java.util.stream.Stream.of(1, null, "a").toList()));
        value("long", new ArrayList<>(Collections.nCopies(100, 1)));
        var shared = list("text", 1000L);
        value("references", list(shared, 1000L, "text", shared, Collections.singletonMap("text", shared)));
    }

    static void times() throws Exception {
        var local = LocalDateTime.of(2024, 2, 29, 13, 14, 15, 16);
        var stamp = new java.sql.Timestamp(-2000);
        stamp.setNanos(123_456_789);
        value("dates", list(new Date(-1), new java.sql.Date(86_400_000), new java.sql.Time(1500), stamp));
        value("instants", list(Instant.ofEpochSecond(1_700_000_000, 5), Instant.ofEpochSecond(-1, 5)));
        value("durations", list(Duration.ofMillis(1500), Duration.ofMillis(-1500)));
        value("local", list(local, local.toLocalDate(), local.toLocalTime(), LocalDate.of(-1, 1, 2),
            LocalTime.of(0, 0), LocalTime.of(1, 2), LocalTime.of(1, 2, 3)));
        value("offsets", list(local.atOffset(ZoneOffset.UTC), local.atOffset(ZoneOffset.of("-05:30")), local.atOffset(ZoneOffset.of("+01:02:03"))));
        var berlin = ZoneId.of("Europe/Berlin");
        value("zoned", list(local.atZone(berlin), LocalDateTime.of(2024, 10, 27, 2, 30).atZone(berlin),
            LocalDateTime.of(2024, 10, 27, 3, 30).atZone(berlin), local.atZone(ZoneId.of("UTC")),
            local.atZone(ZoneOffset.ofHours(2)), local.atZone(ZoneId.of("GMT-03:00"))));
        value("zones", list(berlin, ZoneOffset.UTC, ZoneOffset.ofHours(-8)));
        value("parts", list(Year.of(2024), YearMonth.of(2024, 2), MonthDay.of(2, 29), Period.of(1, -2, 3)));
    }
}
