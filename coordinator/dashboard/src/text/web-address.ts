// Addresses of websites, as people type them.

export function isLoopback(address: string): boolean {
  return /^(localhost|127(\.\d+){3}|\[::1\])$/.test(new URL(address).hostname);
}

/** Reads a typed host or link. Without a scheme, only the own machine has plain HTTP. */
export function parseWebAddress(text: string): URL | undefined {
  const typed = text.trim();
  if (/[\s*]/.test(typed)) return undefined;
  try {
    const url = new URL(
      typed.includes("://") ? typed : `${isLoopback(`http://${typed}`) ? "http" : "https"}://${typed}`,
    );
    return /^https?:$/.test(url.protocol) ? url : undefined;
  } catch {
    return undefined;
  }
}
