// Samples writes the contents of samples.zip: the same state in each of Flink's layouts.
//
//   javac -encoding UTF-8 -cp 'FLINK_2.3/lib/*' -d classes Samples.java
//   java -cp 'FLINK_2.3/lib/*:classes' Samples /tmp/flink-samples
//   cd /tmp/flink-samples/out && jar cfM samples.zip *

import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.*;
import org.apache.flink.api.common.state.*;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.file.src.FileSource;
import org.apache.flink.connector.file.src.reader.TextLineInputFormat;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.jobgraph.SavepointRestoreSettings;
import org.apache.flink.runtime.minicluster.*;
import org.apache.flink.runtime.state.*;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.streaming.api.functions.co.BroadcastProcessFunction;
import org.apache.flink.streaming.api.windowing.assigners.TumblingEventTimeWindows;
import org.apache.flink.util.Collector;

public class Samples {
  static final List<String> FIRST = List.of("ann,10,1000", "bob,20,2000", "zoë😀,7,3000", "dan,9,4000");
  static final List<String> SECOND = List.of("ann,5,61000", "bob,44,62000", "dan,0,63000");
  static final AtomicInteger read = new AtomicInteger();

  public static class Payment { public String user; public long amount; public long time; }

  public static class Account { public long balance; public String note; }

  /** Secret is no POJO, so Kryo writes it. */
  public static class Secret {
    private final long n;
    Secret(long n) { this.n = n; }
  }

  /** Accounts has each kind of keyed state. A payment of 0 closes the account. */
  public static class Accounts extends KeyedProcessFunction<String, Payment, Payment> {
    public void processElement(Payment p, Context c, Collector<Payment> out) throws Exception {
      var r = getRuntimeContext();
      var account = r.getState(new ValueStateDescriptor<>("account", Account.class));
      var amounts = r.getListState(new ListStateDescriptor<>("amounts", Long.class));
      var notes = r.getMapState(new MapStateDescriptor<>("notes", Long.class, String.class));
      var most = r.getReducingState(new ReducingStateDescriptor<Long>("most", Math::max, Long.class));
      var expiring = new ValueStateDescriptor<>("last", Long.class);
      expiring.enableTimeToLive(StateTtlConfig.newBuilder(Duration.ofDays(3650)).build());
      var last = r.getState(expiring);
      if (p.amount == 0) {
        List.of(account, amounts, notes, most, last).forEach(State::clear);
        return;
      }
      Account a = Objects.requireNonNullElseGet(account.value(), Account::new);
      a.balance += p.amount;
      a.note = p.user.equals("bob") ? null : "hi " + p.user;
      account.update(a);
      amounts.add(p.amount);
      notes.put(p.time, a.note);
      most.add(p.amount);
      last.update(p.amount);
      c.timerService().registerEventTimeTimer(p.time + 60000);
      if (p.user.equals("ann")) c.timerService().registerProcessingTimeTimer(4102444800000L);
    }
  }

  public static class Secrets extends KeyedProcessFunction<Long, Payment, Payment> {
    public void processElement(Payment p, Context c, Collector<Payment> out) throws Exception {
      getRuntimeContext().getState(new ValueStateDescriptor<>("secret", Secret.class)).update(new Secret(p.amount));
      getRuntimeContext().getListState(new ListStateDescriptor<>("secrets", Secret.class)).add(new Secret(p.amount));
    }
  }

  static final MapStateDescriptor<String, Long> LATEST = new MapStateDescriptor<>("latest", Types.STRING, Types.LONG);

  public static class Lists extends BroadcastProcessFunction<Payment, Payment, Payment> implements CheckpointedFunction {
    ListState<Long> split;
    ListState<String> union;

    public void processElement(Payment p, ReadOnlyContext c, Collector<Payment> out) {}

    public void processBroadcastElement(Payment p, Context c, Collector<Payment> out) throws Exception {
      if (p.amount > 9) c.getBroadcastState(LATEST).put(p.user, p.amount);
    }

    public void initializeState(FunctionInitializationContext c) throws Exception {
      split = c.getOperatorStateStore().getListState(new ListStateDescriptor<>("split", Long.class));
      union = c.getOperatorStateStore().getUnionListState(new ListStateDescriptor<>("union", String.class));
      c.getOperatorStateStore().getListState(new ListStateDescriptor<>("empty", Long.class));
    }

    public void snapshotState(FunctionSnapshotContext c) throws Exception {
      long i = getRuntimeContext().getTaskInfo().getIndexOfThisSubtask();
      split.update(List.of(10 * i + 1, 10 * i + 2));
      union.update(List.of("subtask-" + i));
    }
  }

  static Payment parse(String line) {
    var fields = line.split(",");
    var p = new Payment();
    p.user = fields[0];
    p.amount = Long.parseLong(fields[1]);
    p.time = Long.parseLong(fields[2]);
    read.incrementAndGet();
    return p;
  }

  static JobID start(MiniCluster cluster, Path root, String name, int parallelism, String from) throws Exception {
    var settings = new HashMap<String, String>();
    settings.put("state.backend.type", name.contains("rocksdb") ? "rocksdb" : "hashmap");
    settings.put("state.backend.rocksdb.timer-service.factory", name.contains("rescaled") ? "HEAP" : "ROCKSDB");
    settings.put("execution.checkpointing.snapshot-compression", "" + name.contains("compressed"));
    settings.put("execution.checkpointing.file-merging.enabled", "" + name.contains("merged"));
    settings.put("execution.checkpointing.incremental", "true");
    settings.put("execution.checkpointing.interval", "1000 h");
    settings.put("execution.checkpointing.dir", "file://" + root.resolve("checkpoints"));
    settings.put("execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION");
    if (!name.contains("compressed")) settings.put("execution.checkpointing.data-inline-threshold", "0");
    var env = new StreamExecutionEnvironment(Configuration.fromMap(settings));
    env.setParallelism(parallelism).setMaxParallelism(name.equals("canonical-compressed") ? 256 : 8);
    var files = FileSource.forRecordStreamFormat(new TextLineInputFormat(), new org.apache.flink.core.fs.Path("file://" + root.resolve("in-" + name)));
    var in = env.fromSource(files.monitorContinuously(Duration.ofMillis(100)).build(), WatermarkStrategy.noWatermarks(), "files").uid("files").setParallelism(1)
        .map(Samples::parse).uid("parse").setParallelism(1)
        .assignTimestampsAndWatermarks(WatermarkStrategy.<Payment>noWatermarks().withTimestampAssigner((p, t) -> p.time)).uid("times").setParallelism(1);
    in.keyBy(p -> p.user, Types.STRING).process(new Accounts()).uid("accounts");
    in.connect(in.broadcast(LATEST)).process(new Lists()).uid("lists");
    if (!name.contains("rocksdb")) {
      in.keyBy(p -> p.user, Types.STRING).window(TumblingEventTimeWindows.of(Duration.ofMinutes(2))).sum("amount").uid("windows");
      in.keyBy(p -> -1L << 40, Types.LONG).process(new Secrets()).uid("secrets");
    }
    var graph = env.getStreamGraph().getJobGraph();
    if (from != null) graph.setSavepointRestoreSettings(SavepointRestoreSettings.forPath(from));
    return cluster.submitJob(graph).get().getJobID();
  }

  static void feed(Path dir, String file, List<String> lines) throws Exception {
    int want = read.get() + lines.size();
    Files.move(Files.write(dir.resolve("." + file), lines), dir.resolve(file));
    while (read.get() < want) Thread.sleep(100);
    Thread.sleep(2000); // until all tasks run
  }

  static String cancel(MiniCluster cluster, JobID job) throws Exception {
    String checkpoint = cluster.triggerCheckpoint(job).get();
    cluster.cancelJob(job).get();
    cluster.requestJobResult(job).get();
    return checkpoint;
  }

  public static void main(String[] args) throws Exception {
    Path root = Path.of(args[0]), out = Files.createDirectories(root.resolve("out"));
    var settings = new HashMap<>(Map.of("rest.bind-port", "0"));
    for (String key : "rest.bind-address rest.address jobmanager.bind-host jobmanager.rpc.address taskmanager.bind-host taskmanager.host".split(" ")) {
      settings.put(key, "127.0.0.1");
    }
    var cluster = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(Configuration.fromMap(settings))
        .setCommonBindAddress("127.0.0.1").setNumSlotsPerTaskManager(2).build());
    cluster.start();
    for (String name : "canonical canonical-compressed native-heap-compressed native-rocksdb checkpoint-merged checkpoint-rocksdb-rescaled".split(" ")) {
      Path in = Files.createDirectories(root.resolve("in-" + name));
      JobID job = start(cluster, root, name, name.contains("rescaled") ? 1 : 2, null);
      feed(in, "first", FIRST);
      if (name.contains("rescaled")) job = start(cluster, root, name, 2, cancel(cluster, job));
      feed(in, "second", SECOND);
      if (name.startsWith("checkpoint")) {
        Files.move(Path.of(cancel(cluster, job).substring("file:".length())).getParent(), out.resolve(name));
      } else {
        var format = name.startsWith("native") ? SavepointFormatType.NATIVE : SavepointFormatType.CANONICAL;
        Files.move(Path.of(cluster.stopWithSavepoint(job, "file://" + out, false, format).get().substring("file:".length())), out.resolve(name));
        cluster.requestJobResult(job).get();
      }
    }
    System.exit(0);
  }
}
