"""The part of TestRandomStructs that pyarrow has. Its argument is a folder.

For each N.json there, which has a type and rows, it checks that N.weir.parquet has these rows, and
writes them to N.arrow.parquet. N.units.parquet has them too, with Arrow's durations.
"""

import json
import random
import sys
from decimal import Decimal
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

SECOND = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}


def type_of(spec: list[Any], unit: str | None) -> pa.DataType:
    """Returns the type for a description. Without a unit, durations are plain nanoseconds."""
    match spec:
        case ["struct", *fields]:
            return pa.struct([(name, type_of(field, unit)) for name, field in fields])
        case ["list", item]:
            return pa.list_(type_of(item, unit))
        case ["map", key, item]:
            return pa.map_(type_of(key, unit), type_of(item, unit))
        case ["timestamp", precision]:
            return pa.timestamp(precision, "UTC")
        case ["decimal"]:
            return pa.decimal128(18, 2)
        case ["fixed"]:
            return pa.binary(3)
        case ["duration"]:
            return pa.duration(unit) if unit else pa.int64()
    return pa.type_for_alias(spec[0])


def value_of(spec: list[Any], value: Any, unit: str | None) -> Any:
    """Converts a value from JSON. Times are in milliseconds there, and durations in seconds."""
    if value is None:
        return None
    match spec:
        case ["struct", *fields]:
            return {name: value_of(field, v, unit) for (name, field), v in zip(fields, value, strict=True)}
        case ["list", item]:
            return [value_of(item, v, unit) for v in value]
        case ["map", _, item]:
            return [(k, value_of(item, v, unit)) for k, v in value]
        case ["timestamp", precision]:
            return value * SECOND[precision] // 1000
        case ["date32"]:
            return value // 86_400_000
        case ["decimal"]:
            return Decimal(value).scaleb(-2)
        case ["binary"] | ["fixed"]:
            return bytes.fromhex(value)
        case ["duration"]:
            return value * SECOND[unit or "ns"]
    return value


def table_of(spec: list[Any], rows: list[Any], unit: str | None) -> pa.Table:
    """Returns the rows as a table."""
    return pa.Table.from_struct_array(pa.array([value_of(spec, row, unit) for row in rows], type_of(spec, unit)))


def main() -> None:
    """Checks and writes the files."""
    for path in sorted(Path(sys.argv[1]).glob("*.json")):
        spec, rows = json.loads(path.read_text(encoding="utf-8"))
        written = pq.ParquetFile(path.with_suffix(".weir.parquet")).read()
        written.validate(full=True)
        for i, (got, want) in enumerate(zip(written.to_pylist(), table_of(spec, rows, None).to_pylist(), strict=True)):
            if got != want:
                sys.exit(f"{path.name}, row {i}: {got}, want {want}")
        rnd = random.Random(path.stem)
        for suffix, unit in (".arrow.parquet", None), (".units.parquet", rnd.choice(list(SECOND))):
            pq.write_table(
                table_of(spec, rows, unit),
                path.with_suffix(suffix),
                compression=rnd.choice(["none", "snappy", "zstd", "gzip"]),
                data_page_version=rnd.choice(["1.0", "2.0"]),
                use_dictionary=rnd.choice([False, True]),
                use_compliant_nested_type=rnd.choice([False, True]),
                row_group_size=rnd.choice([30, 1000]),
                data_page_size=rnd.choice([700, 1 << 20]),  # with fewer bytes, pyarrow writes empty pages
                write_batch_size=7,
            )


main()
