package bench;

import static bench.SplitMix.mix;
import static java.lang.Long.remainderUnsigned;

import org.apache.flink.api.common.accumulators.LongCounter;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.legacy.RichSinkFunction;
import org.apache.flink.table.api.Schema;
import org.apache.flink.table.api.Table;
import org.apache.flink.table.api.bridge.java.StreamTableEnvironment;
import org.apache.flink.table.connector.ChangelogMode;
import org.apache.flink.types.Row;
import org.apache.flink.types.RowKind;

/** View is the workload of bench/view.go in Flink SQL. */
public final class View {
  private static final String SALES = """
      SELECT l.id, c.country, l.cents
      FROM order_lines l JOIN orders o ON o.id = l.order_id JOIN customers c ON c.id = o.customer_id""";
  private static final String REVENUE = "SELECT country, SUM(cents) AS cents, COUNT(*) AS n FROM sales GROUP BY country";

  private static final int CUSTOMERS = 0;
  private static final int ORDERS = 1;
  private static final int LINES = 2;
  private static final int COUNTRIES = 200;

  /** Change is shopChange of bench/view.go. */
  public static final class Change {
    public int table;
    public boolean deleted;
    public long key;
    public long parent;
    public long cents;

    RowKind kind() {
      return deleted ? RowKind.DELETE : RowKind.UPDATE_AFTER;
    }
  }

  /** declare adds the job for n changes. A miniBatch of 0 rows turns mini-batches off. withSales makes each sale a result. */
  static void declare(StreamExecutionEnvironment env, long n, long customers, long miniBatch, boolean withSales) {
    StreamTableEnvironment tables = StreamTableEnvironment.create(env);
    if (miniBatch > 0) {
      tables.getConfig().set("table.exec.mini-batch.enabled", "true")
          .set("table.exec.mini-batch.allow-latency", "1 s")
          .set("table.exec.mini-batch.size", Long.toString(miniBatch))
          .set("table.optimizer.agg-phase-strategy", "TWO_PHASE");
    }
    DataGeneratorSource<Change> source = new DataGeneratorSource<>(i -> change(i, customers), n, Types.POJO(Change.class));
    DataStream<Change> log = env.fromSource(source, WatermarkStrategy.noWatermarks(), "shop").setParallelism(1);
    tables.createTemporaryView("customers", pick(tables, log, CUSTOMERS, c -> Row.ofKind(c.kind(), c.key, "c" + c.parent),
        Types.ROW_NAMED(new String[] {"id", "country"}, Types.LONG, Types.STRING)));
    tables.createTemporaryView("orders", pick(tables, log, ORDERS, c -> Row.ofKind(c.kind(), c.key, c.parent),
        Types.ROW_NAMED(new String[] {"id", "customer_id"}, Types.LONG, Types.LONG)));
    tables.createTemporaryView("order_lines", pick(tables, log, LINES, c -> Row.ofKind(c.kind(), c.key, c.parent, c.cents),
        Types.ROW_NAMED(new String[] {"id", "order_id", "cents"}, Types.LONG, Types.LONG, Types.LONG)));
    Table sales = tables.sqlQuery(SALES);
    tables.createTemporaryView("sales", withSales ? tables.fromChangelogStream(tables.toChangelogStream(sales)) : sales);
    Table revenue = tables.sqlQuery(REVENUE);
    if (System.getenv("EXPLAIN") != null) {
      System.err.println(revenue.explain());
    }
    tables.toChangelogStream(revenue, Schema.newBuilder().build(), ChangelogMode.upsert()).addSink(new LastRows());
  }

  private static Table pick(
      StreamTableEnvironment tables, DataStream<Change> log, int table, MapFunction<Change, Row> row, TypeInformation<Row> type) {
    DataStream<Row> rows = log.filter(c -> c.table == table).setParallelism(1).map(row, type).setParallelism(1);
    return tables.fromChangelogStream(rows, Schema.newBuilder().primaryKey("id").build(), ChangelogMode.upsert());
  }

  /** change is changeOfShop of bench/view.go. */
  private static Change change(long i, long customers) {
    long[] rows = {customers, 10 * customers, 40 * customers};
    long[] parents = {COUNTRIES, customers, 10 * customers};
    long random = mix(i);
    Change c = new Change();
    c.cents = (random >>> 40) % 10_000;
    c.key = i;
    while (c.table < rows.length && c.key >= rows[c.table]) {
      c.key -= rows[c.table];
      c.table++;
    }
    boolean moved = false;
    if (c.table == rows.length) {
      long percent = remainderUnsigned(random, 100);
      c.table = percent < 1 ? CUSTOMERS : percent < 10 ? ORDERS : LINES;
      c.key = remainderUnsigned(mix(random), rows[c.table] * 5 / 4);
      c.deleted = (random >>> 8) % 10 == 0;
      moved = c.table != LINES || (random >>> 16) % 10 == 0;
    }
    c.parent = moved ? remainderUnsigned(mix(~random), parents[c.table] * 5 / 4) : remainderUnsigned(mix(~c.key), parents[c.table]);
    return c;
  }

  /** LastRows is a sink like Sums that counts only the last row of each country. */
  private static final class LastRows extends RichSinkFunction<Row> {
    private final LongCounter results = new LongCounter();
    private final LongCounter checksum = new LongCounter();
    private final long[] counts = new long[COUNTRIES * 5 / 4];
    private final long[] words = new long[counts.length];

    @Override
    public void open(OpenContext c) {
      getRuntimeContext().addAccumulator("results", results);
      getRuntimeContext().addAccumulator("checksum", checksum);
    }

    @Override
    public void invoke(Row row, Context c) {
      String name = row.getFieldAs(0);
      int country = Integer.parseInt(name, 1, name.length(), 10);
      long count = 0;
      long word = 0;
      if (row.getKind() == RowKind.INSERT || row.getKind() == RowKind.UPDATE_AFTER) {
        count = 1;
        word = mix(mix(country * 1000003L + row.<Long>getFieldAs(1)) * 1000003 + row.<Long>getFieldAs(2));
      }
      results.add(count - counts[country]);
      checksum.add(word - words[country]);
      counts[country] = count;
      words[country] = word;
    }
  }
}
