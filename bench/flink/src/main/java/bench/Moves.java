package bench;

import static bench.SplitMix.mix;

import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.PriorityQueue;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.serialization.SimpleStringEncoder;
import org.apache.flink.api.common.state.ListState;
import org.apache.flink.api.common.state.ListStateDescriptor;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.PrimitiveArrayTypeInfo;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.configuration.StateBackendOptions;
import org.apache.flink.connector.file.sink.FileSink;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.datastream.KeyedStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.streaming.api.functions.sink.filesystem.bucketassigners.BasePathBucketAssigner;
import org.apache.flink.streaming.api.functions.sink.filesystem.rollingpolicies.OnCheckpointRollingPolicy;
import org.apache.flink.streaming.api.functions.source.legacy.RichParallelSourceFunction;
import org.apache.flink.util.Collector;
import org.apache.flink.util.function.ThrowingConsumer;

/**
 * Moves is the job that the comment of bench/moves/main.go defines, with the same flags in the form
 * --name=value. A record is its number and its arrival. On ForSt the job uses asynchronous state.
 */
public final class Moves {
  private static final int PARTITIONS = 40;
  private static final int VALUE_BYTES = 1024;
  private static final int TIMER_SHARE = 50;
  private static final long TIMER_AFTER = 1000;
  private static final long FAR_FUTURE = 1L << 42;
  private static final TypeInformation<byte[]> BYTES = PrimitiveArrayTypeInfo.BYTE_PRIMITIVE_ARRAY_TYPE_INFO;

  public static void main(String[] args) throws Exception {
    Map<String, String> flags = new HashMap<>();
    for (String arg : args) {
      String[] flag = arg.split("=", 2);
      flags.put(flag[0], flag[1]);
    }
    long keys = Long.parseLong(flags.get("--keys"));
    boolean timers = Boolean.parseBoolean(flags.get("--timers"));

    StreamExecutionEnvironment env = StreamExecutionEnvironment.getExecutionEnvironment();
    DataStream<Tuple2<Long, Long>> records = env.addSource(new Input(keys, Long.parseLong(flags.get("--rate")), flags.get("--epoch")));
    if (timers) {
      records = records.assignTimestampsAndWatermarks(
          WatermarkStrategy.<Tuple2<Long, Long>>forMonotonousTimestamps().withTimestampAssigner((r, unused) -> r.f1));
    }
    KeyedStream<Tuple2<Long, Long>, Long> keyed = records.keyBy(r -> key(r.f0, keys), Types.LONG);
    boolean forst = env.getConfiguration().get(StateBackendOptions.STATE_BACKEND).equals("forst");
    (forst ? keyed.enableAsyncState().process(new AsyncLookUp(timers)) : keyed.process(new SyncLookUp(timers)))
        .sinkTo(FileSink.forRowFormat(new org.apache.flink.core.fs.Path("file://" + flags.get("--out")), new SimpleStringEncoder<String>())
            .withBucketAssigner(new BasePathBucketAssigner<>()).withRollingPolicy(OnCheckpointRollingPolicy.build()).build());
    env.executeAsync("bench-moves");
  }

  private static long key(long n, long keys) {
    return mix(n < 0 ? n + keys : Long.remainderUnsigned(mix(n), keys / PARTITIONS) * PARTITIONS + n % PARTITIONS);
  }

  private static byte[] valueOf(long n) {
    ByteBuffer value = ByteBuffer.allocate(VALUE_BYTES);
    for (long word = n; value.hasRemaining(); word = mix(word)) {
      value.putLong(word);
    }
    return value.array();
  }

  /** Input has the next record of each of its partitions as list state, which a rescale redistributes. */
  private static final class Input extends RichParallelSourceFunction<Tuple2<Long, Long>> implements CheckpointedFunction {
    private final long keys;
    private final long rate;
    private final String epoch;
    private final PriorityQueue<Long> heads = new PriorityQueue<>();
    private transient ListState<Long> state;
    private volatile boolean canceled;

    Input(long keys, long rate, String epoch) {
      this.keys = keys;
      this.rate = rate;
      this.epoch = epoch;
    }

    @Override
    public void initializeState(FunctionInitializationContext c) throws Exception {
      state = c.getOperatorStateStore().getListState(new ListStateDescriptor<>("heads", Types.LONG));
      state.get().forEach(heads::add);
      var task = getRuntimeContext().getTaskInfo();
      for (int p = task.getIndexOfThisSubtask(); !c.isRestored() && p < PARTITIONS; p += task.getNumberOfParallelSubtasks()) {
        heads.add(p - keys);
      }
    }

    @Override
    public void snapshotState(FunctionSnapshotContext c) throws Exception {
      state.update(new ArrayList<>(heads));
    }

    @Override
    public void run(SourceContext<Tuple2<Long, Long>> out) throws Exception {
      long zero = 0;
      while (!canceled) {
        long n = heads.element();
        if (n >= 0 && zero == 0 && Files.exists(Path.of(epoch))) {
          zero = Long.parseLong(Files.readString(Path.of(epoch)));
        }
        long arrival = n < 0 ? 0 : zero + n * 1000 / rate;
        if (n >= 0 && (zero == 0 || arrival > System.currentTimeMillis())) {
          Thread.sleep(10);
          continue;
        }
        synchronized (out.getCheckpointLock()) {
          out.collect(Tuple2.of(n, arrival));
          heads.add(heads.remove() + PARTITIONS);
        }
      }
    }

    @Override
    public void cancel() {
      canceled = true;
    }
  }

  private abstract static class LookUp extends KeyedProcessFunction<Long, Tuple2<Long, Long>, String> {
    private final boolean timers;
    private long opened;

    LookUp(boolean timers) {
      this.timers = timers;
    }

    /** read passes the value of the current key to a function, now or later. */
    abstract void read(ThrowingConsumer<byte[], Exception> then) throws Exception;

    abstract void write(byte[] value) throws Exception;

    @Override
    public void open(OpenContext c) {
      opened = System.currentTimeMillis();
    }

    @Override
    public void processElement(Tuple2<Long, Long> r, Context c, Collector<String> out) throws Exception {
      long n = r.f0;
      boolean writes = n < 0 || (mix(n) >>> 32) % 10 == 0;
      if (n < -PARTITIONS) {
        write(valueOf(n));
      } else {
        read(value -> {
          out.collect(result("record", n, value));
          if (writes) {
            write(valueOf(n));
          }
        });
      }
      if (timers && n < 0) {
        c.timerService().registerEventTimeTimer(FAR_FUTURE - n);
      } else if (timers && n % TIMER_SHARE == 0) {
        c.timerService().registerEventTimeTimer(r.f1 + TIMER_AFTER);
      }
    }

    @Override
    public void onTimer(long time, OnTimerContext c, Collector<String> out) throws Exception {
      read(value -> out.collect(result("timer", time, value)));
    }

    private String result(String kind, long id, byte[] value) {
      long writer = value != null && value.length == VALUE_BYTES ? ByteBuffer.wrap(value).getLong() : 0;
      return kind + " " + id + " " + (Arrays.equals(value, valueOf(writer)) ? writer : "damaged") + " "
          + getRuntimeContext().getTaskInfo().getIndexOfThisSubtask() + " " + opened + " " + System.currentTimeMillis();
    }
  }

  private static final class SyncLookUp extends LookUp {
    private transient ValueState<byte[]> state;

    SyncLookUp(boolean timers) {
      super(timers);
    }

    @Override
    public void open(OpenContext c) {
      super.open(c);
      state = getRuntimeContext().getState(new ValueStateDescriptor<>("value", BYTES));
    }

    @Override
    void read(ThrowingConsumer<byte[], Exception> then) throws Exception {
      then.accept(state.value());
    }

    @Override
    void write(byte[] value) throws Exception {
      state.update(value);
    }
  }

  private static final class AsyncLookUp extends LookUp {
    private transient org.apache.flink.api.common.state.v2.ValueState<byte[]> state;

    AsyncLookUp(boolean timers) {
      super(timers);
    }

    @Override
    public void open(OpenContext c) {
      super.open(c);
      state = getRuntimeContext().getState(new org.apache.flink.api.common.state.v2.ValueStateDescriptor<>("value", BYTES));
    }

    @Override
    void read(ThrowingConsumer<byte[], Exception> then) {
      state.asyncValue().thenAccept(then);
    }

    @Override
    void write(byte[] value) {
      state.asyncUpdate(value);
    }
  }
}
