// A policy as the fields of its dialog. The server replaces the whole policy, so a limit that is missing here would be lost.
import type { Policy } from "../api/retention"
import { BYTES, COUNT, formatQuantity, parseQuantity, SECONDS } from "../lib/quantity"

export const formOf = (policy: Policy) => ({
  retainAll: policy.retain_all ?? false,
  deletes: policy.delete_when_empty ?? false,
  size: formatQuantity(policy.retain_bytes, BYTES),
  age: formatQuantity(policy.retain_seconds, SECONDS),
  maxBytes: formatQuantity(policy.max_bytes, BYTES),
  maxStreams: formatQuantity(policy.max_streams, COUNT),
  maxSubscriptions: formatQuantity(policy.max_subscriptions, COUNT),
})

export type PolicyForm = ReturnType<typeof formOf>

/** Throws if the form is invalid. */
export function policyOf(prefix: string, form: PolicyForm): Policy {
  const limits = {
    ...(form.retainAll
      ? { retain_all: true }
      : {
          retain_bytes: parseQuantity(form.size, BYTES),
          retain_seconds: parseQuantity(form.age, SECONDS),
          delete_when_empty: form.deletes || undefined,
        }),
    max_bytes: parseQuantity(form.maxBytes, BYTES),
    max_streams: parseQuantity(form.maxStreams, COUNT),
    max_subscriptions: parseQuantity(form.maxSubscriptions, COUNT),
  }
  if (form.deletes && !form.retainAll && !form.age.trim()) throw new Error("Deleting streams needs an age to retain.")
  if (Object.values(limits).every((limit) => limit === undefined)) throw new Error("Set a retention or a quota.")
  return { prefix, ...limits }
}
