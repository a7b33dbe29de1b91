// Operators writes the files of this folder with Flink 1.20:
//
//   javac -d CLASSES -cp 'FLINK_JARS/*' Operators.java
//   java --add-opens java.base/java.util=ALL-UNNAMED -cp 'FLINK_JARS/*:CLASSES' Operators .
//
// windows/ is a savepoint after the records of before.txt. after.out has what Flink emits when it
// continues with after.txt. connectors/ is from flink stop, and unfinished/ from a job that ran on.
// A record is a key, an amount and a time. Negative amounts are late, and go only to windows with a
// lateness.

import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.eventtime.*;
import org.apache.flink.api.common.functions.*;
import org.apache.flink.api.common.serialization.SimpleStringEncoder;
import org.apache.flink.api.common.state.*;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.common.typeutils.base.LongSerializer;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.api.java.typeutils.runtime.TupleSerializer;
import org.apache.flink.api.java.typeutils.runtime.kryo.KryoSerializer;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.file.sink.FileSink;
import org.apache.flink.connector.file.src.FileSource;
import org.apache.flink.connector.file.src.reader.TextLineInputFormat;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.minicluster.*;
import org.apache.flink.runtime.state.*;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.datastream.*;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.co.ProcessJoinFunction;
import org.apache.flink.streaming.api.functions.sink.SinkFunction;
import org.apache.flink.streaming.api.functions.sink.filesystem.bucketassigners.BasePathBucketAssigner;
import org.apache.flink.streaming.api.functions.sink.filesystem.rollingpolicies.OnCheckpointRollingPolicy;
import org.apache.flink.streaming.api.functions.source.SourceFunction;
import org.apache.flink.streaming.api.functions.windowing.*;
import org.apache.flink.streaming.api.windowing.assigners.*;
import org.apache.flink.streaming.api.windowing.triggers.*;
import org.apache.flink.streaming.api.windowing.windows.*;
import org.apache.flink.streaming.connectors.kafka.internals.KafkaTopicPartition;
import org.apache.flink.util.Collector;

public class Operators {
  // FOLDER is long, so that a test can replace it by another path of the same length.
  static final String FOLDER = "/tmp/" + "x".repeat(195);
  static final BlockingQueue<String> input = new LinkedBlockingQueue<>();
  static final Queue<String> output = new ConcurrentLinkedQueue<>();
  static final AtomicInteger read = new AtomicInteger();
  static MiniCluster cluster;

  public static class Event { public String key; public long amount, time; }

  public static class Sum implements AggregateFunction<Event, Long, Long> {
    public Long createAccumulator() { return 0L; }
    public Long add(Event e, Long a) { return a + e.amount; }
    public Long getResult(Long a) { return a; }
    public Long merge(Long a, Long b) { return a + b; }
  }

  static String text(Object key, Window w, Object result) {
    return key + (w instanceof TimeWindow t ? " " + t.getStart() + " " + t.getEnd() + " " : " all ") + result;
  }

  public static class Show<W extends Window> implements WindowFunction<Long, String, String, W> {
    public void apply(String key, W w, Iterable<Long> sum, Collector<String> out) { out.collect(text(key, w, sum.iterator().next())); }
  }

  public static class Amounts<W extends Window> implements WindowFunction<Event, String, String, W> {
    public void apply(String key, W w, Iterable<Event> all, Collector<String> out) { out.collect(text(key, w, amounts(all))); }
  }

  static String amounts(Iterable<Event> all) {
    List<Long> list = new ArrayList<>();
    all.forEach(e -> list.add(e.amount));
    Collections.sort(list);
    return list.toString().replace(",", "");
  }

  // Firings counts the results of each window and of each key.
  public static class Firings extends ProcessWindowFunction<Long, String, String, TimeWindow> {
    public void process(String key, Context c, Iterable<Long> sum, Collector<String> out) throws Exception {
      long ofWindow = next(c.windowState(), "of-window"), ofKey = next(c.globalState(), "of-key");
      out.collect(text(key, c.window(), sum.iterator().next() + " " + ofWindow + " " + ofKey));
    }
    static long next(KeyedStateStore store, String name) throws Exception {
      ValueState<Long> s = store.getState(new ValueStateDescriptor<>(name, Long.class));
      s.update(s.value() == null ? 1 : s.value() + 1);
      return s.value();
    }
  }

  public static class Input implements SourceFunction<Event> {
    volatile boolean running = true;
    public void run(SourceContext<Event> c) throws Exception {
      while (running) {
        String line = input.poll(50, TimeUnit.MILLISECONDS);
        if (line == null) continue;
        if (line.equals("end")) return;
        String[] f = line.split(" ");
        Event e = new Event();
        e.key = f[0]; e.amount = Long.parseLong(f[1]); e.time = Long.parseLong(f[2]);
        synchronized (c.getCheckpointLock()) {
          c.collectWithTimestamp(e, e.time);
          c.emitWatermark(new org.apache.flink.streaming.api.watermark.Watermark(e.time - 1));
        }
        read.incrementAndGet();
      }
    }
    public void cancel() { running = false; }
  }

  // Consumer has the state of a FlinkKafkaConsumer, and needs no broker.
  public static class Consumer extends Input implements CheckpointedFunction {
    ListState<Tuple2<KafkaTopicPartition, Long>> offsets;
    @SuppressWarnings("unchecked")
    public void initializeState(FunctionInitializationContext c) throws Exception {
      TypeSerializer<?>[] fields = {
        new KryoSerializer<>(KafkaTopicPartition.class, new org.apache.flink.api.common.ExecutionConfig()), LongSerializer.INSTANCE};
      offsets = c.getOperatorStateStore().getUnionListState(new ListStateDescriptor<>("topic-partition-offset-states",
          new TupleSerializer<>((Class<Tuple2<KafkaTopicPartition, Long>>) (Class<?>) Tuple2.class, fields)));
    }
    public void snapshotState(FunctionSnapshotContext c) throws Exception {
      offsets.update(List.of(Tuple2.of(new KafkaTopicPartition("orders", 0), 41L), Tuple2.of(new KafkaTopicPartition("orders", 300), -1L),
          Tuple2.of(new KafkaTopicPartition("a", 1), 6L), Tuple2.of(new KafkaTopicPartition("t".repeat(100), 2), 7L),
          Tuple2.of(new KafkaTopicPartition("orders", 1), -915623761775L)));
    }
  }

  static void emit(String uid, DataStream<String> s) {
    ((SingleOutputStreamOperator<String>) s).uid(uid).addSink(new SinkFunction<>() {
      public void invoke(String line, Context c) { output.add(uid + " " + line); }
    });
  }

  static <W extends Window> void sum(String uid, WindowedStream<Event, String, W> w) {
    emit(uid, w.aggregate(new Sum(), new Show<W>(), Types.LONG, Types.STRING));
  }

  static <W extends Window> void list(String uid, WindowedStream<Event, String, W> w) { emit(uid, w.apply(new Amounts<W>(), Types.STRING)); }

  static Duration s(long n) { return Duration.ofSeconds(n); }

  static void windows(StreamExecutionEnvironment env) {
    DataStream<Event> in = env.addSource(new Input()).uid("input");
    DataStream<Event> timely = in.filter(e -> e.amount > 0).setParallelism(1);
    KeyedStream<Event, String> all = in.keyBy(e -> e.key, Types.STRING), k = timely.keyBy(e -> e.key, Types.STRING);
    var minute = TumblingEventTimeWindows.of(s(60));
    var sessions = EventTimeSessionWindows.withGap(s(20));
    sum("tumbling", k.window(minute));
    sum("offset", k.window(TumblingEventTimeWindows.of(s(60), s(15))));
    sum("late", all.window(minute).allowedLateness(s(120)));
    list("late-list", all.window(minute).allowedLateness(s(120)));
    sum("purging", all.window(minute).allowedLateness(s(120)).trigger(PurgingTrigger.of(EventTimeTrigger.create())));
    emit("firings", all.window(minute).allowedLateness(s(120)).aggregate(new Sum(), new Firings()));
    sum("sliding", k.window(SlidingEventTimeWindows.of(s(60), s(20))));
    sum("sessions", k.window(sessions));
    sum("late-sessions", all.window(sessions).allowedLateness(s(120)));
    list("list-sessions", k.window(sessions));
    sum("counted-sessions", k.window(sessions).trigger(CountTrigger.of(3)));
    sum("continuous", k.window(minute).trigger(ContinuousEventTimeTrigger.of(s(15))));
    sum("count", k.countWindow(3));
    list("sliding-count", k.countWindow(4, 2));
    sum("processing", k.window(TumblingProcessingTimeWindows.of(Duration.ofDays(1))));
    emit("all", timely.windowAll(minute).reduce((a, b) -> a.amount > b.amount ? a : b,
        (AllWindowFunction<Event, String, TimeWindow>) (w, e, out) -> out.collect(text("-", w, e.iterator().next().amount)), Types.STRING));
    var odd = timely.filter(e -> e.amount % 2 == 1).setParallelism(1);
    var even = timely.filter(e -> e.amount % 2 == 0).setParallelism(1);
    emit("cogroup", odd.coGroup(even).where(e -> e.key, Types.STRING).equalTo(e -> e.key, Types.STRING).window(minute)
        .apply((a, b, out) -> out.collect(amounts(a) + " " + amounts(b)), Types.STRING));
    emit("join", odd.keyBy(e -> e.key, Types.STRING).intervalJoin(even.keyBy(e -> e.key, Types.STRING)).between(s(-20), s(30))
        .process(new ProcessJoinFunction<Event, Event, String>() {
          public void processElement(Event a, Event b, Context c, Collector<String> out) { out.collect(a.amount + " " + b.amount); }
        }));
  }

  // files reads slowly, so that the savepoint is taken within a file.
  static DataStream<String> files(StreamExecutionEnvironment env) {
    var source = FileSource.forRecordStreamFormat(new TextLineInputFormat(), new org.apache.flink.core.fs.Path("file://" + FOLDER + "/in"));
    return env.fromSource(source.monitorContinuously(Duration.ofHours(1)).build(), WatermarkStrategy.noWatermarks(), "files").uid("files")
        .map(line -> { Thread.sleep(read.incrementAndGet() > 1100 ? 20 : 0); return line; });
  }

  static FileSink.DefaultRowFormatBuilder<String> sink(String name) {
    return FileSink.forRowFormat(new org.apache.flink.core.fs.Path("file://" + FOLDER + "/" + name), new SimpleStringEncoder<String>())
        .withBucketAssigner(new BasePathBucketAssigner<>());
  }

  static void connectors(StreamExecutionEnvironment env) {
    DataStream<String> lines = files(env);
    lines.sinkTo(sink("out").withRollingPolicy(OnCheckpointRollingPolicy.build()).build()).uid("out");
    lines.map(Long::parseLong).keyBy(n -> "sum", Types.STRING).reduce(Long::sum).uid("sum").addSink(new SinkFunction<>() {});
    env.addSource(new Consumer()).uid("consumer").addSink(new SinkFunction<>() {});
  }

  static void unfinished(StreamExecutionEnvironment env) {
    DataStream<String> lines = files(env);
    lines.sinkTo(sink("hidden").build()).uid("hidden");
    lines.sinkTo(sink("pending").withRollingPolicy(OnCheckpointRollingPolicy.build()).build()).uid("pending");
    AsyncDataStream.<String, String>unorderedWait(lines.filter(line -> line.equals("1001") || line.equals("2001") || line.equals("1")),
        (line, result) -> {}, 1, TimeUnit.HOURS).returns(Types.STRING).uid("calls").addSink(new SinkFunction<>() {});
    env.fromSequence(0, Long.MAX_VALUE - 1).uid("numbers").map(n -> { Thread.sleep(20); return n; }).addSink(new SinkFunction<>() {});
  }

  static JobID start(java.util.function.Consumer<StreamExecutionEnvironment> job, int parallelism, int records) throws Exception {
    var env = new StreamExecutionEnvironment(Configuration.fromMap(Map.of(
        "restart-strategy.type", "none", "execution.checkpointing.data-inline-threshold", "1 mb")));
    job.accept(env.setParallelism(parallelism).setMaxParallelism(4));
    var graph = env.getStreamGraph().getJobGraph();
    read.set(0);
    cluster.submitJob(graph).get();
    while (read.get() < records) {
      Thread.sleep(50);
      if (cluster.getJobStatus(graph.getJobID()).get().isTerminalState())
        cluster.requestJobResult(graph.getJobID()).get().toJobExecutionResult(Operators.class.getClassLoader());
    }
    return graph.getJobID();
  }

  static void save(JobID job, boolean stop, Path to) throws Exception {
    String folder = "file://" + FOLDER + "/savepoints", at = null;
    for (int tries = 0; at == null; tries++) {
      try {
        at = (stop ? cluster.stopWithSavepoint(job, folder, false, SavepointFormatType.CANONICAL)
            : cluster.triggerSavepoint(job, folder, false, SavepointFormatType.CANONICAL)).get();
      } catch (ExecutionException e) { // not all tasks are running yet
        if (tries == 100) throw e;
        Thread.sleep(200);
      }
    }
    Files.copy(Path.of(at.substring("file:".length()), "_metadata"), Files.createDirectories(to).resolve("_metadata"), StandardCopyOption.REPLACE_EXISTING);
  }

  public static void main(String[] args) throws Exception {
    Path dir = Path.of(args[0]), in = Files.createDirectories(Path.of(FOLDER, "in"));
    for (int file = 0; file < 3; file++) {
      StringBuilder b = new StringBuilder();
      for (int n = 1; n <= 1000; n++) b.append(1000 * file + n).append("\n");
      Files.writeString(in.resolve(file + ".txt"), b);
    }
    Map<String, String> settings = new HashMap<>(Map.of("rest.bind-port", "0", "taskmanager.memory.network.min", "256 mb", "taskmanager.memory.network.max", "256 mb"));
    for (String key : "rest.bind-address rest.address jobmanager.bind-host jobmanager.rpc.address taskmanager.bind-host taskmanager.host".split(" "))
      settings.put(key, "127.0.0.1");
    cluster = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(Configuration.fromMap(settings))
        .setCommonBindAddress("127.0.0.1").setNumSlotsPerTaskManager(4).build());
    cluster.start();

    input.addAll(Files.readAllLines(dir.resolve("before.txt")));
    JobID job = start(Operators::windows, 2, input.size());
    save(job, false, dir.resolve("windows"));
    output.clear();
    input.addAll(Files.readAllLines(dir.resolve("after.txt")));
    input.add("end");
    cluster.requestJobResult(job).get().toJobExecutionResult(Operators.class.getClassLoader());
    Files.write(dir.resolve("after.out"), output.stream().sorted().toList());

    job = start(Operators::connectors, 1, 1110);
    save(job, true, dir.resolve("connectors"));
    cluster.requestJobResult(job).get();
    save(start(Operators::unfinished, 1, 1110), false, dir.resolve("unfinished"));
    System.exit(0);
  }
}
