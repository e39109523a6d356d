/** A problem document, or the error format of the paths below `__ds`. */
interface ErrorBody {
  type?: string
  title?: string
  detail?: string
  error?: { code: string; message: string }
}

/** A failed request. The status is 0 if there was no response. */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    readonly code: string,
    message: string,
    readonly detail?: string,
  ) {
    super(message)
  }

  static from(error: unknown): ApiError {
    if (error instanceof ApiError) return error
    return new ApiError(0, "invalid-input", error instanceof Error ? error.message : String(error))
  }

  static async fromResponse(response: Response): Promise<ApiError> {
    // Responses to HEAD have no body, and a proxy's may not be JSON.
    const body = (await response.json().catch(() => null)) as ErrorBody | null
    const code = body?.error?.code ?? body?.type?.replace("urn:weir:problem:", "") ?? ""
    const message = body?.error?.message ?? body?.title
    return new ApiError(
      response.status,
      code,
      message ?? `The server responded with status ${response.status}.`,
      body?.detail,
    )
  }

  /** Whether the same request may succeed later. */
  get transient(): boolean {
    return this.code === "unreachable" || [429, 502, 503, 504].includes(this.status)
  }
}
