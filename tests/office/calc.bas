' Answers the requests of calc.py until the process PARENT has ended.
Sub Main
    Dim request As String
    folder = Environ("HOME") & "/"
    Do While FileExists("/proc/" & Environ("PARENT"))
        If FileExists(folder & "request") Then
            Open folder & "request" For Input As #1
            Line Input #1, request
            Close #1
            Kill folder & "request"
            answer = Resave(Split(request, Chr(9)))
            Open folder & "draft" For Output As #1
            Print #1, answer
            Close #1
            Name folder & "draft" As folder & "answer"
        End If
        Wait 20
    Loop
    StarDesktop.terminate()
End Sub

' The fields are the source and the target, each with a filter and its options, and then cells with their new text.
Function Resave(fields)
    On Error GoTo Failed
    book = StarDesktop.loadComponentFromURL(fields(0), "_blank", 0, FileFilter(fields(1), fields(2)))
    For index = 6 To UBound(fields) Step 2
        ' This interprets the text as typing does, by the locale and the cell's format.
        book.Sheets(0).getCellRangeByName(fields(index)).FormulaLocal = fields(index + 1)
    Next
    book.storeToURL(fields(3), FileFilter(fields(4), fields(5)))
    book.close(True)
    Resave = "saved"
    Exit Function
Failed:
    Resave = "line " & Erl & ": " & Error
End Function

Function FileFilter(filterName, options)
    Dim values(2) As New com.sun.star.beans.PropertyValue
    values(0).Name = "FilterName" : values(0).Value = filterName
    values(1).Name = "FilterOptions" : values(1).Value = options
    values(2).Name = "Hidden" : values(2).Value = True
    FileFilter = values()
End Function
