// Values that the tracker keeps on the device. Browsers may refuse any access to their storage.

/** Returns a stored value; null if there is none, and undefined if the storage is unusable. */
export function load(key, storage = "localStorage") {
  try {
    return JSON.parse(window[storage].getItem(key));
  } catch (_) {}
}

/** Stores a value, or removes it if it is undefined. Returns true on success. */
export function save(key, value, storage = "localStorage") {
  try {
    if (value === undefined) window[storage].removeItem(key);
    else window[storage].setItem(key, JSON.stringify(value));
    return true;
  } catch (_) {}
}

export function randomId() {
  return Date.now() + Math.random().toString(36).slice(2);
}
