// On systems without a locale, Chromium reports "en-US@posix". uPlot passes this value to Intl at load time, which
// throws an exception.
try {
  Intl.getCanonicalLocales(navigator.language);
} catch {
  Object.defineProperty(navigator, "language", { value: "en-US" });
}
