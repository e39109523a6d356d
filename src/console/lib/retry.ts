import { ApiError } from "../api/error"

const ATTEMPTS = 10
const RETRY_MS = 1000

/** Repeats a request of a long scan, which should outlast an election or a rate limit. */
export async function retrying<T>(request: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await request()
    } catch (error) {
      if (attempt === ATTEMPTS || !ApiError.from(error).transient) throw error
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS))
    }
  }
}
