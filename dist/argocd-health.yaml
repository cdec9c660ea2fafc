# Argo CD's health check for SharedLogKV. This file is a patch for the ConfigMap argocd-cm:
#   kubectl patch configmap argocd-cm --namespace argocd --patch-file dist/argocd-health.yaml
data:
  resource.customizations.health.sharedlog.dev_SharedLogKV: |
    local status = obj.status or {}
    local active = {} -- the conditions that are True, by type
    for _, condition in ipairs(status.conditions or {}) do
      if condition.status == "True" then
        active[condition.type] = condition
      end
    end

    local function health(code, condition)
      return { status = code, message = condition.reason .. ": " .. condition.message }
    end

    -- `make generate` writes this list. NoLeader is not in it, because each new store has that reason for a moment.
    local outages = {
      ForeignTransaction = true,
      IdempotencyWindowFull = true,
      LeaderUnreachable = true,
      LogUnavailable = true,
      Overloaded = true,
      ServiceUnusable = true,
      WritesFailing = true,
    }

    if status.observedGeneration == obj.metadata.generation then
      if active.Stalled then
        return health("Degraded", active.Stalled)
      elseif active.Reconciling then
        return health(outages[active.Reconciling.reason] and "Degraded" or "Progressing", active.Reconciling)
      elseif active.Paused then
        return health("Suspended", active.Paused)
      elseif active.Ready then
        return health(active.Ready.reason == "Suspended" and "Suspended" or "Healthy", active.Ready)
      end
    end
    return { status = "Progressing", message = "Waiting for the operator" }
