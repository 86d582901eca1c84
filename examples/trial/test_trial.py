from datetime import timedelta
from unittest.mock import patch

import trial


@patch("trial.send_mail", return_value=None)
def test_an_unpaid_trial_ends_with_a_reminder(send_mail, acta_server):
    trial.sign_up("ada@example.com")
    [job] = acta_server.assert_enqueued(trial.run_trial, {"address": "ada@example.com"})
    driver = acta_server.driver(trial.worker)

    driver.skip(timedelta(days=16))
    send_mail.assert_called_once_with("ada@example.com", "Welcome")

    assert driver.finish(job.id).output == "reminded"
    send_mail.assert_called_with("ada@example.com", "Your trial has ended")
