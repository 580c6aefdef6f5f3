"""Optuna's DaskStorage, which is a scheduler extension, compared with a serial study."""

from __future__ import annotations

import itertools

import optuna
from optuna_integration import DaskStorage

import gdask


def test_study_shared_by_workers(client: gdask.Client) -> None:
    def objective(trial: optuna.Trial) -> float:
        x, y = trial.suggest_int("x", 0, 3), trial.suggest_int("y", 0, 2)
        trial.set_user_attr("sum", x + y)
        return (x - 2) ** 2 + (y - 1) ** 2 + x / 10

    def study(storage: DaskStorage | None) -> optuna.Study:
        made = optuna.create_study(storage=storage)
        for x, y in itertools.product(range(4), range(3)):
            made.enqueue_trial({"x": x, "y": y})
        return made

    def outcome(study: optuna.Study) -> list[tuple]:
        return [(t.number, t.state, t.params, t.value, t.user_attrs) for t in study.trials]

    storage = DaskStorage()
    shared, serial = study(storage), study(None)
    client.gather([client.submit(shared.optimize, objective, n_trials=6, workers=[worker], pure=False) for worker in client.nthreads()])
    serial.optimize(objective, n_trials=12)
    assert outcome(shared) == outcome(serial)
    assert shared.best_params == {"x": 2, "y": 1}
    assert outcome(optuna.load_study(study_name=shared.study_name, storage=storage.get_base_storage())) == outcome(serial)
