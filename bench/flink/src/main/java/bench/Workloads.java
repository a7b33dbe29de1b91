package bench;

import static bench.SplitMix.mix;

import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.time.Duration;
import java.util.UUID;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.AggregateFunction;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.state.MapState;
import org.apache.flink.api.common.state.MapStateDescriptor;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.api.java.tuple.Tuple3;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.connector.datagen.source.GeneratorFunction;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.datastream.KeyedStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.streaming.api.functions.co.ProcessJoinFunction;
import org.apache.flink.streaming.api.functions.windowing.ProcessWindowFunction;
import org.apache.flink.streaming.api.windowing.assigners.EventTimeSessionWindows;
import org.apache.flink.streaming.api.windowing.assigners.SlidingEventTimeWindows;
import org.apache.flink.streaming.api.windowing.assigners.TumblingEventTimeWindows;
import org.apache.flink.streaming.api.windowing.assigners.WindowAssigner;
import org.apache.flink.streaming.api.windowing.windows.TimeWindow;
import org.apache.flink.util.Collector;

/** Workloads has the jobs that use the DataStream API. The comment of bench/main.go defines them. */
record Workloads(StreamExecutionEnvironment env, long n, long keys, RateLimiterStrategy rate) {
  private static final TypeInformation<Tuple2<Long, Long>> PAIR = Types.TUPLE(Types.LONG, Types.LONG);
  private static final TypeInformation<Tuple2<String, Long>> NAMED = Types.TUPLE(Types.STRING, Types.LONG);

  /** declare returns the checksums of a workload's results. */
  DataStream<Long> declare(String name, int pad) {
    long keys = this.keys; // The functions are serialized, so they must not refer to this.
    Duration second = Duration.ofSeconds(1);
    return switch (name) {
      case "count" -> source(i -> Tuple2.of(key(i, keys), i), PAIR).keyBy(e -> e.f0).process(new Count(pad));
      case "words" -> source(i -> sentence(i, keys), Types.STRING)
          .flatMap(Workloads::split, NAMED).keyBy(e -> e.f0).process(new CountWords());
      case "maps" -> source(i -> Tuple2.of("accounts/europe/customer-" + key(i, keys), i), NAMED)
          .keyBy(e -> e.f0).process(new CountItems(keys));
      case "updates" -> source(i -> Tuple2.of(i % 2 == 0 ? Long.remainderUnsigned(i / 2 * 2654435761L, keys) : key(i, keys), i), PAIR)
          .keyBy(e -> e.f0).process(new Update());
      case "uuids" -> source(Workloads::message, NAMED).keyBy(e -> e.f0).process(new Deduplicate());
      case "tumbling" -> windows(TumblingEventTimeWindows.of(second), false);
      case "sliding" -> windows(SlidingEventTimeWindows.of(Duration.ofSeconds(10), second), false);
      case "session" -> windows(EventTimeSessionWindows.withGap(Duration.ofMillis(8)), true);
      case "join" -> timed(i -> Tuple2.of(key(i, keys), i)).intervalJoin(timed(i -> Tuple2.of(key(~i, keys), i)))
          .between(Duration.ofMillis(-2), Duration.ofMillis(2)).process(new Join());
      case "slow" -> source(i -> i, Types.LONG).keyBy(i -> i % keys, Types.LONG).reduce((last, i) -> i).map(Workloads::call);
      default -> throw new IllegalArgumentException("there is no workload " + name);
    };
  }

  /** latency returns the input of Histogram. */
  DataStream<Tuple2<Long, Long>> latency() {
    long keys = this.keys;
    TypeInformation<Tuple3<Long, Long, Long>> type = Types.TUPLE(Types.LONG, Types.LONG, Types.LONG);
    return source(i -> Tuple3.of(key(i, keys), i, System.nanoTime()), type).keyBy(e -> e.f0).process(new CountTimed());
  }

  private <T> DataStream<T> source(GeneratorFunction<Long, T> record, TypeInformation<T> type) {
    return env.fromSource(new DataGeneratorSource<>(record, n, rate, type), WatermarkStrategy.noWatermarks(), "records");
  }

  private KeyedStream<Tuple2<Long, Long>, Long> timed(GeneratorFunction<Long, Tuple2<Long, Long>> record) {
    WatermarkStrategy<Tuple2<Long, Long>> time = WatermarkStrategy
        .<Tuple2<Long, Long>>forBoundedOutOfOrderness(Duration.ofMillis(100))
        .withTimestampAssigner((e, previous) -> e.f1 / 1000);
    return env.fromSource(new DataGeneratorSource<>(record, n, rate, PAIR), time, "records").keyBy(e -> e.f0);
  }

  private DataStream<Long> windows(WindowAssigner<Object, TimeWindow> assigner, boolean sessions) {
    long keys = this.keys;
    return timed(i -> Tuple2.of(key(i, keys), i)).window(assigner).aggregate(new Counter(), new WindowResult(sessions));
  }

  /** call is the slow step of bench/slow. */
  private static Long call(Long i) throws InterruptedException {
    Thread.sleep(20);
    return i;
  }

  private static long key(long i, long keys) {
    return Long.remainderUnsigned(mix(i), keys);
  }

  private static Tuple2<String, Long> message(long i) {
    long number = i % 10 == 9 ? key(i, i - i / 10) : i - i / 10;
    return Tuple2.of(new UUID(mix(number), mix(~number)).toString(), number);
  }

  private static String sentence(long i, long keys) {
    StringBuilder b = new StringBuilder(64);
    for (int j = 0; j < 8; j++) {
      if (j > 0) {
        b.append(' ');
      }
      b.append('w').append(key(8 * i + j, keys));
    }
    return b.toString();
  }

  private static void split(String sentence, Collector<Tuple2<String, Long>> out) {
    for (String word : sentence.split(" ")) {
      out.collect(Tuple2.of(word, 1L));
    }
  }

  /** Counting is a function with a running count for each key. */
  private abstract static class Counting<K, I, O> extends KeyedProcessFunction<K, I, O> {
    private transient ValueState<Long> count;

    @Override
    public void open(OpenContext c) {
      count = getRuntimeContext().getState(new ValueStateDescriptor<>("count", Types.LONG));
    }

    final long increment() throws Exception {
      Long old = count.value();
      long now = old == null ? 1 : old + 1;
      count.update(now);
      return now;
    }
  }

  private static final class Count extends Counting<Long, Tuple2<Long, Long>, Long> {
    private final int pad;
    private transient ValueState<byte[]> payload;

    Count(int pad) {
      this.pad = pad;
    }

    @Override
    public void open(OpenContext c) {
      super.open(c);
      if (pad > 0) {
        payload = getRuntimeContext().getState(new ValueStateDescriptor<>("payload", byte[].class));
      }
    }

    @Override
    public void processElement(Tuple2<Long, Long> e, Context c, Collector<Long> out) throws Exception {
      if (pad > 0) {
        byte[] bytes = new byte[pad];
        long word = e.f1;
        for (int i = 0; i < pad; i++) {
          if (i % 8 == 0) {
            word = mix(word);
          }
          bytes[i] = (byte) (word >>> i % 8 * 8);
        }
        payload.update(bytes);
      }
      out.collect(mix(e.f0 * 1000003 + increment()));
    }
  }

  private static final class Update extends KeyedProcessFunction<Long, Tuple2<Long, Long>, Long> {
    private transient ValueState<byte[]> row;

    @Override
    public void open(OpenContext c) {
      row = getRuntimeContext().getState(new ValueStateDescriptor<>("row", byte[].class));
    }

    @Override
    public void processElement(Tuple2<Long, Long> e, Context c, Collector<Long> out) throws Exception {
      byte[] old = row.value();
      ByteBuffer next = ByteBuffer.wrap(old == null ? new byte[512] : old).order(ByteOrder.LITTLE_ENDIAN);
      long count = next.getLong(0) + 1;
      next.putLong(count);
      for (long word = mix(e.f1); next.hasRemaining(); word = mix(word)) {
        next.putLong(word);
      }
      row.update(next.array());
      out.collect(mix(e.f0 * 1000003 + count));
    }
  }

  private static final class Deduplicate extends KeyedProcessFunction<String, Tuple2<String, Long>, Long> {
    private transient ValueState<Boolean> seen;

    @Override
    public void open(OpenContext c) {
      seen = getRuntimeContext().getState(new ValueStateDescriptor<>("seen", Types.BOOLEAN));
    }

    @Override
    public void processElement(Tuple2<String, Long> e, Context c, Collector<Long> out) throws Exception {
      if (seen.value() == null) {
        seen.update(true);
        out.collect(mix(e.f1));
      }
    }
  }

  private static final class CountTimed extends Counting<Long, Tuple3<Long, Long, Long>, Tuple2<Long, Long>> {
    @Override
    public void processElement(Tuple3<Long, Long, Long> e, Context c, Collector<Tuple2<Long, Long>> out) throws Exception {
      out.collect(Tuple2.of(increment(), e.f2));
    }
  }

  private static final class CountWords extends Counting<String, Tuple2<String, Long>, Long> {
    @Override
    public void processElement(Tuple2<String, Long> e, Context c, Collector<Long> out) throws Exception {
      out.collect(mix(Long.parseLong(e.f0, 1, e.f0.length(), 10) * 1000003 + increment()));
    }
  }

  private static final class CountItems extends KeyedProcessFunction<String, Tuple2<String, Long>, Long> {
    private final long keys;
    private transient MapState<String, Long> items;

    CountItems(long keys) {
      this.keys = keys;
    }

    @Override
    public void open(OpenContext c) {
      items = getRuntimeContext().getMapState(new MapStateDescriptor<>("items", Types.STRING, Types.LONG));
    }

    @Override
    public void processElement(Tuple2<String, Long> e, Context c, Collector<Long> out) throws Exception {
      long item = (mix(e.f1) >>> 40) % 10;
      String name = "item-" + item;
      Long old = items.get(name);
      long count = old == null ? 1 : old + 1;
      items.put(name, count);
      out.collect(mix(key(e.f1, keys) * 1000003 + item * 31 + count));
    }
  }

  private static final class Counter implements AggregateFunction<Tuple2<Long, Long>, Long, Long> {
    @Override
    public Long createAccumulator() {
      return 0L;
    }

    @Override
    public Long add(Tuple2<Long, Long> e, Long count) {
      return count + 1;
    }

    @Override
    public Long merge(Long a, Long b) {
      return a + b;
    }

    @Override
    public Long getResult(Long count) {
      return count;
    }
  }

  private static final class WindowResult extends ProcessWindowFunction<Long, Long, Long, TimeWindow> {
    private final boolean sessions;

    WindowResult(boolean sessions) {
      this.sessions = sessions;
    }

    @Override
    public void process(Long key, Context c, Iterable<Long> count, Collector<Long> out) {
      TimeWindow w = c.window();
      long span = sessions ? mix(w.getStart()) + mix(7 * w.getEnd()) : mix(w.getEnd());
      out.collect(mix(key * 1000003 + span + count.iterator().next()));
    }
  }

  private static final class Join extends ProcessJoinFunction<Tuple2<Long, Long>, Tuple2<Long, Long>, Long> {
    @Override
    public void processElement(Tuple2<Long, Long> left, Tuple2<Long, Long> right, Context c, Collector<Long> out) {
      out.collect(mix(31 * left.f1 + right.f1));
    }
  }
}
