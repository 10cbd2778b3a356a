"""A consumer that leaves its group for good after a freeze, while its process lives on."""
import os, signal, time
from consumer import consume

def process(values):
    for value in values:
        print(value, flush=True)

signal.signal(signal.SIGCONT, lambda *_: os.kill(os.getpid(), signal.SIGTERM))  # ends consume
consume(process)
signal.signal(signal.SIGTERM, signal.SIG_DFL)
sign = os.path.join(os.environ["RUN_DIR"], "quit")
if not os.path.exists(sign):  # a later SIGTERM is that of the run
    open(sign, "w").close()
    time.sleep(3600)
