"""Classify handwritten digits with scikit-learn. This module has no dependency on gdask or Go."""

import time

import numpy as np
from sklearn.datasets import load_digits
from sklearn.model_selection import cross_val_score
from sklearn.svm import SVC


def judge(penalty: float, gamma: float) -> dict:
    """Return the cross-validated accuracy of a model with these hyperparameters, and the time taken."""
    began = time.perf_counter()
    digits = load_digits()
    right = cross_val_score(SVC(C=penalty, gamma=gamma), digits.data, digits.target, cv=5).mean()
    return {"right": right, "seconds": time.perf_counter() - began}


def train(penalty: float, gamma: float) -> SVC:
    """Return a trained model. It stays in Python; Go only passes its future to other tasks."""
    digits = load_digits()
    return SVC(C=penalty, gamma=gamma).fit(digits.data, digits.target)


def read(model: SVC, images: np.ndarray) -> np.ndarray:
    """Return the predicted digit for each image, given as a row of 64 pixel values from 0 to 16."""
    return model.predict(images)
