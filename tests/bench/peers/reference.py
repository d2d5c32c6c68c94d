"""Exact answers, counted with pandas, and the comparison of all other answers with them."""

import math

import numpy as np
import pyarrow as pa

from bench.peers.questions import STEP_SECONDS, Answer, Question

# An estimate may differ by this many standard errors.
STANDARD_ERRORS = 4
# Percentiles of few values depend on the interpolation, so the rank may differ by this much, and by one value.
RANK_ERROR = 0.01


class Reference:
    """Exact numbers of each group of a question."""

    def __init__(self, events: pa.Table, question: Question) -> None:
        columns = {"visitor", "load_ms", *question.groups, *question.filters}
        frame = events.select(sorted(columns)).to_pandas()
        for name, value in question.filters.items():
            frame = frame[frame[name] == value]
        if question.by_time:
            seconds = frame["time"].astype("datetime64[s]").astype(np.int64)
            frame["time"] = seconds - seconds % STEP_SECONDS
        # Keys are tuples only if there are several groups.
        names = list(question.groups) if len(question.groups) > 1 else question.groups[0]
        groups = frame.groupby(names, observed=True)
        self.question = question
        self.numbers: dict[str, dict] = {"views": groups.size().to_dict(), "visitors": groups["visitor"].nunique().to_dict()}
        if "load_ms.p95" in question.measures:
            self.numbers["load_ms.p95"] = {key: np.sort(values) for key, values in groups["load_ms"]}

    def differences(self, answer: Answer) -> list[str]:
        """Returns a line for each number of the answer that is wrong."""
        expected = min(len(self.numbers["views"]), self.question.limit)
        if len(answer.rows) != expected:
            return [f"{len(answer.rows)} rows instead of {expected}"]
        return self.wrong_numbers(answer) + self.wrong_ranks(answer)

    def wrong_numbers(self, answer: Answer) -> list[str]:
        wrong = []
        for key, values in answer.rows:
            for measure, value in zip(self.question.measures, values, strict=True):
                exact = self.numbers[measure].get(key if len(key) > 1 else key[0], 0)
                if not is_close(value, exact, answer.errors.get(measure, 0)):
                    # The quantile of a single number is that number.
                    wrong.append(f"{measure} of {key} is {value}, not {np.quantile(exact, 0.95)}")
        return wrong

    def wrong_ranks(self, answer: Answer) -> list[str]:
        """Compares the values of a top list with the largest ones of all groups. Which of several equal groups it has does not matter."""
        if self.question.by_time:
            return []
        measure = self.question.measures[0]
        largest = sorted(self.numbers[measure].values(), reverse=True)
        error = answer.errors.get(measure, 0)
        ranks = enumerate(zip([row.values[0] for row in answer.rows], largest, strict=False), 1)
        return [f"{measure} of rank {rank} is {value}, not {exact}" for rank, (value, exact) in ranks if not is_close(value, exact, error)]


def is_close(value: float, exact: int | np.ndarray, error: float) -> bool:
    """Compares a count with the exact one, or a 95th percentile with the sorted values."""
    if isinstance(exact, np.ndarray):
        slack = RANK_ERROR + 1 / len(exact)
        lowest, highest = np.quantile(exact, [max(0.95 - slack, 0), min(0.95 + slack, 1)])
        return lowest * (1 - error) - 1 <= value <= highest * (1 + error) + 1
    return abs(value - exact) <= math.ceil(STANDARD_ERRORS * error * exact)
