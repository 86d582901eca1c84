# Turns a claimed item into its settlement. Replace this with the real work.
{id, fence} + if (.payload.amount | tonumber) < 0 then
    {outcome: "failed", kind: "business", code: "negative", message: "the amount is negative"}
elif .payload.flaky == "yes" and .attempts == 1 then
    {outcome: "failed", kind: "system", message: "the accounting system timed out"}
else
    {outcome: "succeeded", output: {booked: .key}}
end
