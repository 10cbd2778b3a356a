"""A consumer that hangs or exits with status 0 when its second instance starts. That one only gives the sign."""
import os, sys, time
from consumer import consume

sign = os.path.join(os.environ["RUN_DIR"], sys.argv[1])
if os.environ["INSTANCE"] == "2":
    open(sign, "w").close()
    time.sleep(3600)

def process(values):
    if os.path.exists(sign):
        os.remove(sign)
        time.sleep(3600) if sys.argv[1] == "hang" else os._exit(0)
    for value in values:
        print(value, flush=True)

consume(process)
