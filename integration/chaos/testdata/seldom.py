"""A filter that always drops one record, which it chooses among the new ones after its first restart."""
import os, pathlib
from consumer import consume

state = pathlib.Path(os.environ["RUN_DIR"], "seldom")
restarted = state.exists()
state.touch()
received = 0

def process(values):
    global received
    for value in values:
        received += 1
        if restarted and received > 200 and not state.read_text():
            state.write_text(value)
        if value != state.read_text():
            print(value, flush=True)

consume(process)
