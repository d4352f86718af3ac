"""A durable record, in Python."""
import cinnabar_log

cinnabar_log.create("ore.pool", exist_ok=True)
with cinnabar_log.Log("ore.pool") as log:
    lsn = log.stream("orders", create=True).append(b"ten tons")
    print("durable at LSN", lsn)
