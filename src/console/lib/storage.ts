// Web Storage throws where the user blocks site data. The console then forgets its settings on a reload.

type Area = "localStorage" | "sessionStorage"

export function load(area: Area, key: string): string | null {
  try {
    return window[area].getItem(key)
  } catch {
    return null
  }
}

export function save(area: Area, key: string, value: string | null): void {
  try {
    if (value === null) window[area].removeItem(key)
    else window[area].setItem(key, value)
  } catch (error) {
    console.warn(`${key} is not saved`, error)
  }
}
