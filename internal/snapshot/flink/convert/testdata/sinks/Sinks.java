// Sinks writes the folders files and rolled with Flink 1.20:
//
//   javac -d CLASSES -cp 'FLINK_JARS/*' Sinks.java
//   java --add-opens java.base/java.util=ALL-UNNAMED -cp 'FLINK_JARS/*:CLASSES' Sinks .
//
// files/ is from flink stop of a job with checkpoints, a FileSink with the default rolling policy, a
// TwoPhaseCommitSinkFunction of its own, and a broadcast source that has finished. rolled/ is from
// the same job after a restore with OnCheckpointRollingPolicy, and another stop.
//
// producer/ is from flink stop of a job with a FlinkKafkaConsumer "in", a sum "count" of
// Tuple2<String, Long>, and a FlinkKafkaProducer "out" with EXACTLY_ONCE.

import java.nio.file.*;
import java.util.*;
import org.apache.flink.api.common.serialization.SimpleStringEncoder;
import org.apache.flink.api.common.state.MapStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.common.typeutils.*;
import org.apache.flink.api.common.typeutils.base.*;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.file.sink.FileSink;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.core.memory.*;
import org.apache.flink.runtime.jobgraph.SavepointRestoreSettings;
import org.apache.flink.runtime.minicluster.*;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.co.BroadcastProcessFunction;
import org.apache.flink.streaming.api.functions.sink.TwoPhaseCommitSinkFunction;
import org.apache.flink.streaming.api.functions.sink.filesystem.bucketassigners.BasePathBucketAssigner;
import org.apache.flink.streaming.api.functions.sink.filesystem.rollingpolicies.OnCheckpointRollingPolicy;
import org.apache.flink.streaming.api.functions.source.SourceFunction;
import org.apache.flink.util.Collector;

public class Sinks {
  // FOLDER is long, so that a test can replace it by another path of the same length.
  static final String FOLDER = "/tmp/" + "x".repeat(195);
  static final MapStateDescriptor<String, Long> RULES = new MapStateDescriptor<>("rules", Types.STRING, Types.LONG);

  public static class Lines implements SourceFunction<String> {
    final List<String> lines;
    volatile boolean running = true;

    Lines(List<String> lines) { this.lines = lines; }

    public void run(SourceContext<String> c) throws Exception {
      synchronized (c.getCheckpointLock()) { lines.forEach(c::collect); }
      while (running) Thread.sleep(50);
    }

    public void cancel() { running = false; }
  }

  public static class Id extends TypeSerializerSingleton<Long> {
    public boolean isImmutableType() { return true; }
    public Long createInstance() { return 0L; }
    public Long copy(Long from) { return from; }
    public Long copy(Long from, Long reuse) { return from; }
    public int getLength() { return 8; }
    public void serialize(Long id, DataOutputView out) throws java.io.IOException { out.writeLong(id); }
    public Long deserialize(DataInputView in) throws java.io.IOException { return in.readLong(); }
    public Long deserialize(Long reuse, DataInputView in) throws java.io.IOException { return in.readLong(); }
    public void copy(DataInputView in, DataOutputView out) throws java.io.IOException { out.writeLong(in.readLong()); }
    public TypeSerializerSnapshot<Long> snapshotConfiguration() { return new IdSnapshot(); }
  }

  public static class IdSnapshot extends SimpleTypeSerializerSnapshot<Long> {
    public IdSnapshot() { super(Id::new); }
  }

  public static class Transactional extends TwoPhaseCommitSinkFunction<String, Long, Void> {
    Transactional() { super(new Id(), VoidSerializer.INSTANCE); }
    protected Long beginTransaction() { return 1L; }
    protected void invoke(Long id, String line, Context c) {}
    protected void preCommit(Long id) {}
    protected void commit(Long id) {}
    protected void abort(Long id) {}
  }

  static void run(MiniCluster cluster, Path to, Path from) throws Exception {
    var env = new StreamExecutionEnvironment(Configuration.fromMap(Map.of("restart-strategy.type", "none")));
    env.setParallelism(1).enableCheckpointing(500);
    var lines = env.addSource(new Lines(from == null ? List.of("a", "b", "c") : List.of()), Types.STRING).uid("in")
        .connect(env.fromData("low", "high").uid("rules").broadcast(RULES))
        .process(new BroadcastProcessFunction<String, String, String>() {
          public void processElement(String line, ReadOnlyContext c, Collector<String> out) { out.collect(line); }

          public void processBroadcastElement(String rule, Context c, Collector<String> out) throws Exception {
            c.getBroadcastState(RULES).put(rule, 1L);
          }
        }).uid("apply");
    var files = FileSink.forRowFormat(new org.apache.flink.core.fs.Path(FOLDER + "/out"), new SimpleStringEncoder<String>())
        .withBucketAssigner(new BasePathBucketAssigner<>());
    lines.sinkTo((from == null ? files : files.withRollingPolicy(OnCheckpointRollingPolicy.build())).build()).uid("out");
    lines.addSink(new Transactional()).uid("own");
    var graph = env.getStreamGraph().getJobGraph();
    if (from != null) graph.setSavepointRestoreSettings(SavepointRestoreSettings.forPath(from.toUri().toString()));
    cluster.submitJob(graph).get();
    Thread.sleep(15_000);
    String at = cluster.stopWithSavepoint(graph.getJobID(), "file:///tmp", false, SavepointFormatType.CANONICAL).get();
    cluster.requestJobResult(graph.getJobID()).get();
    Files.move(Path.of(at.substring("file:".length())), to);
    try (var all = Files.list(Path.of(FOLDER, "out"))) {
      for (Path p : all.toList()) System.out.println(to + ": " + p.getFileName() + " has " + Files.readAllLines(p));
    }
  }

  public static void main(String[] args) throws Exception {
    Map<String, String> settings = new HashMap<>(Map.of("rest.bind-port", "0"));
    for (String key : List.of("rest.address", "rest.bind-address", "jobmanager.rpc.address", "jobmanager.bind-host",
        "taskmanager.host", "taskmanager.bind-host")) settings.put(key, "127.0.0.1");
    var cluster = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(Configuration.fromMap(settings))
        .setCommonBindAddress("127.0.0.1").build());
    cluster.start();
    run(cluster, Path.of(args[0], "files"), null);
    run(cluster, Path.of(args[0], "rolled"), Path.of(args[0], "files").toAbsolutePath());
    System.exit(0);
  }
}
