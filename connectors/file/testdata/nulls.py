"""Writes nulls1.parquet and nulls2.parquet with Spark 3.5, in both versions of the format.

TestSparkNullsAndDurations reads them.
"""

import glob
import shutil

from pyspark.sql import SparkSession

session = SparkSession.builder.master("local[1]").config("spark.ui.enabled", "false").getOrCreate()
table = session.sql(
    "select cast(null as string) text, cast(null as binary) bytes, interval 90 seconds took, "
    "array(interval 1 microsecond) all, 90L count from range(3)"
)
for version in 1, 2:
    table.coalesce(1).write.option("parquet.writer.version", f"v{version}").parquet("spark")
    shutil.move(glob.glob("spark/*.parquet")[0], f"nulls{version}.parquet")
    shutil.rmtree("spark")
