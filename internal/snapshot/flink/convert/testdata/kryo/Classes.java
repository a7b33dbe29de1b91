// Classes writes a savepoint whose states have classes that Flink serializes with Kryo. With the
// jars of a Flink release in the folder LIB:
//
//   javac -d CLASSES -cp 'LIB/*' Classes.java
//   java --add-opens java.base/java.util=ALL-UNNAMED --add-opens java.base/java.time=ALL-UNNAMED \
//       --add-opens java.base/java.lang=ALL-UNNAMED -cp 'LIB/*:CLASSES' Classes $PWD/flink-1.20
//
// The keys are 0, 1 and 2. Each operator has one state "v".

import com.esotericsoftware.kryo.*;
import com.esotericsoftware.kryo.io.*;
import java.math.BigDecimal;
import java.nio.file.*;
import java.time.*;
import java.util.*;
import java.util.concurrent.CountDownLatch;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SerializerConfigImpl;
import org.apache.flink.api.common.state.*;
import org.apache.flink.api.common.typeinfo.*;
import org.apache.flink.api.java.typeutils.runtime.kryo.KryoSerializer;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.minicluster.*;
import org.apache.flink.streaming.api.datastream.*;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.streaming.api.functions.co.BroadcastProcessFunction;
import org.apache.flink.streaming.api.functions.windowing.WindowFunction;
import org.apache.flink.streaming.api.windowing.assigners.TumblingEventTimeWindows;
import org.apache.flink.streaming.api.windowing.windows.TimeWindow;
import org.apache.flink.util.Collector;

public class Classes {
  static final CountDownLatch sent = new CountDownLatch(1);

  // Only Order is a POJO: the other classes have no public fields.
  public static class Order {
    public String id = "o";
    public List<Item> items = new ArrayList<>();
    public Collection<Fee> fees = new ArrayList<>();
  }

  public static class Item {
    String shop;
    long cents;

    Item(String shop, long cents) { this.shop = shop; this.cents = cents; }
  }

  public static final class Fee {
    String kind = "tip";
    long amount = 50;
  }

  public static class Transfer {
    String to = "bob", from = "ann";
    long fee = 2, amount = 700;
  }

  // Flagged is the same bytes in both orders of its fields if count is 0 or -1.
  public static class Flagged {
    boolean active;
    long count;

    Flagged(boolean active, long count) { this.active = active; this.count = count; }
  }

  public static class Wide {
    boolean a = true;
    byte b = -2;
    short c = -300;
    char d = 'x';
    int e = -70000;
    float f = 1.5f;
    double g = -0.25;
    Long h = 9L;
    Integer i;
    BigDecimal j = new BigDecimal("1.50");
    Instant k = Instant.ofEpochSecond(1_700_000_000, 5);
    LocalDate l = LocalDate.of(2024, 2, 29);
    Date m = new Date(86_400_000);
    UUID n = new UUID(1, 2);
    byte[] o = {1, 2};
    long[] p = {-1, 1L << 40};
    List<String> q = new ArrayList<>(List.of("x", "yz", "x"));
    Map<String, Long> r = new HashMap<>(Map.of("one", 1L));
    Item s = new Item("in", 4);
    Fee t = new Fee();
    List<Fee> u = new ArrayList<>(List.of(t, new Fee()));
    Item[] v = {s};
    Set<Integer> w = new HashSet<>(Set.of(3));
    Map<String, List<String>> x = new HashMap<>(Map.of("k", new ArrayList<>(List.of("deep"))));
    List<String> y = new ArrayList<>();
    String z;
    transient long unwritten = 1;
  }

  public enum Kind { VIEW, BUY }

  public static class Click {
    Kind first = Kind.BUY, last = Kind.VIEW;
    Duration took = Duration.ofMillis(1500);
  }

  public static class Circle { double radius = 2; }

  public static class Square { double side = 3; }

  public static class Money {
    long cents = 1234;
    String currency = "EUR";
  }

  public static class MoneySerializer extends Serializer<Money> {
    public void write(Kryo kryo, Output out, Money m) {
      out.writeString(m.currency);
      out.writeBytes(new byte[] {(byte) (m.cents >> 8), (byte) m.cents});
    }

    public Money read(Kryo kryo, Input in, Class type) { throw new UnsupportedOperationException(); }
  }

  interface Update extends java.io.Serializable {
    void apply(org.apache.flink.api.common.functions.RuntimeContext c, int key) throws Exception;
  }

  static void keyed(DataStream<Integer> in, String uid, Update update) {
    in.keyBy(i -> i, Types.INT).process(new KeyedProcessFunction<Integer, Integer, String>() {
      public void processElement(Integer i, Context c, Collector<String> out) throws Exception {
        update.apply(getRuntimeContext(), i);
      }
    }).uid(uid);
  }

  @SuppressWarnings({"unchecked", "rawtypes"})
  static void set(org.apache.flink.api.common.functions.RuntimeContext c, Object value) throws Exception {
    c.getState(new ValueStateDescriptor<>("v", (TypeInformation) Types.GENERIC(value.getClass()))).update(value);
  }

  static void build(DataStream<Integer> in) {
    keyed(in, "order", (c, i) -> {
      Order o = new Order();
      for (int n = 0; n < i; n++) o.items.add(new Item("shop", 300 + n));
      o.fees.add(new Fee());
      c.getState(new ValueStateDescriptor<>("v", Order.class)).update(o);
    });
    keyed(in, "transfer", (c, i) -> set(c, new Transfer()));
    keyed(in, "flagged", (c, i) -> set(c, new Flagged(true, i == 1 ? 500 : 0)));
    keyed(in, "undecided", (c, i) -> set(c, new Flagged(true, 0)));
    keyed(in, "wide", (c, i) -> set(c, new Wide()));
    keyed(in, "kinds", (c, i) -> set(c, new HashMap<>(Map.of(Kind.BUY, 7L))));
    keyed(in, "click", (c, i) -> set(c, new Click()));
    keyed(in, "shapes", (c, i) -> set(c, new ArrayList<>(List.of(new Circle(), new Square()))));
    keyed(in, "money", (c, i) -> {
      var config = new SerializerConfigImpl();
      config.registerTypeWithKryoSerializer(Money.class, MoneySerializer.class);
      c.getState(new ValueStateDescriptor<>("v", new KryoSerializer<>(Money.class, config))).update(new Money());
    });
    keyed(in, "list", (c, i) -> {
      var d = new ListStateDescriptor<>("v", Item.class);
      d.enableTimeToLive(StateTtlConfig.newBuilder(Duration.ofDays(36500)).build());
      c.getListState(d).addAll(List.of(new Item("a,b", 22), new Item("c", i)));
    });
    keyed(in, "map", (c, i) -> c.getMapState(new MapStateDescriptor<>("v", String.class, Item.class)).put("k", new Item("m", 100)));
    var rules = new MapStateDescriptor<>("v", Integer.class, Item.class);
    in.connect(in.broadcast(rules)).process(new BroadcastProcessFunction<Integer, Integer, String>() {
      public void processElement(Integer i, ReadOnlyContext c, Collector<String> out) {}

      public void processBroadcastElement(Integer i, Context c, Collector<String> out) throws Exception {
        c.getBroadcastState(rules).put(i, new Item("rule", i));
      }
    }).uid("broadcast");
    in.assignTimestampsAndWatermarks(WatermarkStrategy.<Integer>noWatermarks().withTimestampAssigner((i, t) -> 1))
        .map(i -> new Item("w", i)).keyBy(item -> 0, Types.INT).window(TumblingEventTimeWindows.of(Duration.ofMinutes(1)))
        .apply(new WindowFunction<Item, String, Integer, TimeWindow>() {
          public void apply(Integer key, TimeWindow w, Iterable<Item> all, Collector<String> out) {}
        }).uid("window");
  }

  public static void main(String[] args) throws Exception {
    Map<String, String> settings = new HashMap<>(Map.of("rest.bind-port", "0", "state.storage.fs.memory-threshold", "1m"));
    for (String key : List.of("rest.address", "rest.bind-address", "jobmanager.rpc.address", "jobmanager.bind-host",
        "taskmanager.host", "taskmanager.bind-host")) settings.put(key, "127.0.0.1");
    var cluster = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(Configuration.fromMap(settings))
        .setCommonBindAddress("127.0.0.1").build());
    cluster.start();
    var env = new StreamExecutionEnvironment(Configuration.fromMap(Map.of("restart-strategy.type", "none")));
    env.setParallelism(1);
    build(env.fromSequence(0, Long.MAX_VALUE).filter(i -> {
      if (i > 2) {
        sent.countDown();
        Thread.sleep(50);
      }
      return i <= 2;
    }).map(Long::intValue, Types.INT));
    var graph = env.getStreamGraph().getJobGraph();
    cluster.submitJob(graph).get();
    sent.await();
    Thread.sleep(10_000); // all tasks must run
    String at = cluster.stopWithSavepoint(graph.getJobID(), "file:///tmp", false, SavepointFormatType.CANONICAL).get();
    Files.move(Path.of(at.substring("file:".length())), Path.of(args[0]));
    System.exit(0);
  }
}
