package bench;

import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import org.apache.flink.api.common.JobExecutionResult;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Main runs a workload of Weir's command bench in Flink. It has the same flags and closing line. */
public final class Main {
  private static final Set<String> FLAGS = Set.of("--workload", "--query", "--n", "--keys", "--rate", "--pad",
      "--backend", "--checkpoint-ms", "--parallelism", "--buffer-timeout-ms", "--mini-batch", "--sales");

  public static void main(String[] args) throws Exception {
    Map<String, String> flags = parse(args);
    String name = flags.getOrDefault("--workload", "count");
    long n = Long.parseLong(flags.getOrDefault("--n", "20000000"));
    double rate = Double.parseDouble(flags.getOrDefault("--rate", "0"));
    StreamExecutionEnvironment env = environment(flags);
    long keys = Long.parseLong(flags.getOrDefault("--keys", "1000000"));
    Workloads workloads = new Workloads(env, n, keys,
        rate > 0 ? RateLimiterStrategy.perSecond(rate) : RateLimiterStrategy.noOp());

    if (name.equals("latency")) {
      workloads.latency().addSink(new Histogram());
      JobExecutionResult result = env.execute("bench-latency");
      System.out.println("workload=latency n=" + n + " ms=" + result.getNetRuntime() + Histogram.percentiles(result));
      return;
    }
    if (name.equals("nexmark")) {
      String query = flags.getOrDefault("--query", "");
      Nexmark.declare(env, query, n).addSink(new Sums());
      name += "-" + query;
    } else if (name.equals("view")) {
      View.declare(env, n, keys, Long.parseLong(flags.getOrDefault("--mini-batch", "0")), "1".equals(flags.get("--sales")));
    } else {
      workloads.declare(name, Integer.parseInt(flags.getOrDefault("--pad", "0"))).addSink(new Sums());
    }
    if (name.equals("slow")) { // It would take a day, and bench/slow.py needs no result.
      env.executeAsync("bench-slow");
      return;
    }
    JobExecutionResult result = env.execute("bench-" + name);
    long ms = result.getNetRuntime();
    System.out.println("workload=" + name + " n=" + n + " ms=" + ms + " rate=" + n * 1000 / ms + "/s" + Sums.totals(result));
  }

  private static Map<String, String> parse(String[] args) {
    Map<String, String> flags = new HashMap<>();
    for (int i = 0; i < args.length; i += 2) {
      if (!FLAGS.contains(args[i]) || i + 1 == args.length) {
        throw new IllegalArgumentException(args[i] + " is not a flag with a value; the flags are " + FLAGS);
      }
      flags.put(args[i], args[i + 1]);
    }
    return flags;
  }

  private static StreamExecutionEnvironment environment(Map<String, String> flags) {
    Configuration c = new Configuration();
    c.setString("pipeline.object-reuse", "true");
    c.setString("parallelism.default", flags.getOrDefault("--parallelism", "2"));
    c.setString("state.backend.type", flags.getOrDefault("--backend", "hashmap"));
    c.setString("execution.checkpointing.incremental", "true");
    c.setString("restart-strategy.type", "none"); // Accumulators are wrong after a restart.
    StreamExecutionEnvironment env = StreamExecutionEnvironment.getExecutionEnvironment(c);
    long interval = Long.parseLong(flags.getOrDefault("--checkpoint-ms", "0"));
    if (interval > 0) {
      env.enableCheckpointing(interval);
    }
    if (flags.containsKey("--buffer-timeout-ms")) {
      env.setBufferTimeout(Long.parseLong(flags.get("--buffer-timeout-ms")));
    }
    return env;
  }
}
