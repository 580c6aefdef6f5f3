// Where the system has no locale, Chromium reports "en-US@posix". uPlot gives that to Intl when it is loaded, which throws.
try {
  Intl.getCanonicalLocales(navigator.language);
} catch {
  Object.defineProperty(navigator, "language", { value: "en-US" });
}
