import asyncio
import threading

import pytest

from kelpie._job import Stopped, running
from kelpie._worker.running import RunningJob, on_interrupt_signal


def test_the_signal_interrupts_a_task_but_no_callback_of_the_loop() -> None:
    async def handler() -> None:
        job = RunningJob({}, lambda *_: None, lambda _: {})
        job.task, job._thread = asyncio.current_task(), threading.main_thread()
        job._stop, job._is_signalled = "the time is over", True
        running.set(job)
        asyncio.get_running_loop().call_soon(on_interrupt_signal)
        await asyncio.sleep(0)
        assert not job._was_interrupted
        with pytest.raises(Stopped):
            on_interrupt_signal()

    asyncio.run(handler())
