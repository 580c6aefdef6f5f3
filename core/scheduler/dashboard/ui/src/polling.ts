import { useEffect, useState } from "preact/hooks";
import { getJSON, sleep, untilVisible } from "./connection";

/** Fetches a path every second, unless it is undefined. The last response remains until another one arrives. */
export function usePolled<T>(path: string | undefined): T | undefined {
  const [response, setResponse] = useState<T | undefined>(undefined);
  useEffect(() => {
    let wanted = true;
    async function poll(path: string): Promise<void> {
      while (wanted) {
        const next = await getJSON<T>(path).catch(() => undefined); // the page's banner reports outages
        if (wanted && next) setResponse(next);
        await sleep(1000);
        await untilVisible();
      }
    }
    if (path) poll(path);
    else setResponse(undefined);
    return () => {
      wanted = false;
    };
  }, [path]);
  return response;
}
